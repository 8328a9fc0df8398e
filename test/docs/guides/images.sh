# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
# shellcheck source=test/docs/tasks.sh
. "$repo/test/docs/tasks.sh"

# shellcheck disable=SC2317 # check calls it
page_is() { [ "$(on node3 sh -c 'docker ps -qf name=hello | xargs -I{} docker exec {} cat /www/index.html')" = "$1" ]; }

follow images-without-a-registry
follow images-without-a-registry-2
check "the rollback brings the first build back on another node" within page_is first
await copies

export REGISTRY_TOKEN=token
follow private-registries
task=$(running shop_web ID)
meshctl login --username deploy --password-stdin registry.example.com <<<renewed >/dev/null 2>&1
follow private-registries-2
follow tags-and-digests
check "the service has a digest" grep '@sha256:' "$repo/build/manual/output/images.md#tags-and-digests"
fails when-a-pull-fails
check "neither new credentials nor a failed pull replace the task" runs shop_web 1 ID "$task"
