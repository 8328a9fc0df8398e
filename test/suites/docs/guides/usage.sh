# shellcheck shell=bash disable=SC2034,SC2154
. "$repo/test/suites/docs/requests.sh"
page=docs/observing.md

all_measured() { [ "$(meshctl service stats --format '{{.Name}} {{.Tasks}} {{.CPULimit}} {{.MemLimit}}')" = $'shop_busy 1 10.00% -\nshop_web 2 100.00% 256MiB' ]; }
busy_has() { curl -fsS --unix-socket /run/meshd/meshd.sock 'http://meshd/mesh/usage?service=shop_busy&history=1' | jq -e ".Services[0] | $1"; }

docker service create --detach --name shop_web --replicas 2 --limit-cpu 0.5 --limit-memory 128M registry.example.com/shop/web:1.0 >/dev/null
docker service create --detach --name shop_busy --limit-cpu 0.1 busybox sh -c 'trap exit TERM; while true; do :; done' >/dev/null
check "tasks and limits are added up" within all_measured
check "the busy service runs at its limit" within busy_has '.CPU > 0.05 and .CPU < 0.12 and .History.Memory[-1] > 0'
check "each task is listed" prints '^shop_web.2 +node' meshctl service stats shop_web
check "the history has peaks" prints 'CPU AVG +CPU PEAK +MEM PEAK' meshctl service stats --history shop_busy
check "the busy service is stopped" docker service scale --detach shop_busy=0
check "its history outlives its task" within busy_has '.Measured == 0 and (.History.Memory | max) > 0'
