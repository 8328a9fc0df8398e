# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
# shellcheck source=test/docs/tasks.sh
. "$repo/test/docs/tasks.sh"

follow build-and-deploy
check "the task has the argument" prints Welcome meshctl service exec site_web cat /www/index.html
tasks=$(running site_web ID)
follow build-and-deploy
check "a deploy without --build" meshctl stack deploy --detach=false -c compose.yaml site
check "an unchanged source replaces no task" prints "$tasks" running site_web ID

export DOCKER_BUILDKIT=0 # BuildKit wants a default bridge
follow build-with-the-docker-client
docker context create desktop-linux --docker "host=unix:///run/meshd/$MESHD_LAB/node3/docker.sock" >/dev/null 2>&1
follow push-an-image-from-your-machine
check "the pushed image runs" prints Hi meshctl service exec hello cat /www/index.html
