# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

# shellcheck disable=SC2317 # check calls it
page_is() { [ "$(on node3 sh -c 'docker ps -qf name=hello | xargs -I{} docker exec {} cat /www/index.html')" = "$1" ]; }

build() { echo "$1" >index.html && docker build --quiet --tag hello . >/dev/null; }
printf '%s\n' 'FROM busybox' 'COPY index.html /www/' 'CMD ["httpd", "-f", "-h", "/www"]' >Dockerfile
build first
check "a service uses a local image" mentions "uses the local image hello:latest .* the registry does not have it" \
	meshctl service create --quiet --init --name hello --mode global hello
build second
check "an update to the second build" meshctl service update --quiet --image hello hello
check "a rollback" meshctl service rollback --quiet hello
check "the rollback brings the first build back on another node" within page_is first
check "three nodes keep it" within mentions 'node. node. node.' docker inspect --type service --format '{{.LocalImage.KeptOn}}' hello

export REGISTRY_TOKEN=token
follow private-registries
task=$(running shop_web ID)
meshctl login --username deploy --password-stdin registry.example.com <<<renewed >/dev/null 2>&1
follow private-registries-2
follow tags-and-digests
check "the service has a digest" grep '@sha256:' "$repo/build/manual/output/images.md#tags-and-digests"
fails when-a-pull-fails
check "neither new credentials nor a failed pull replace the task" runs shop_web 1 ID "$task"
