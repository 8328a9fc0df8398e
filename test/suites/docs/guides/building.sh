# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/images.md
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

cat >Dockerfile <<'END'
FROM busybox
ARG GREETING=Hello
RUN mkdir /www && echo "$GREETING" >/www/index.html
CMD ["httpd", "-f", "-h", "/www"]
END
echo 'services: {web: {init: true, build: {context: ., args: {GREETING: Welcome}}, deploy: {mode: global}}}' >compose.yaml
check "all nodes run a build" mentions "3 of 3 tasks running" meshctl stack deploy --build -c compose.yaml site
check "the task has the argument" prints Welcome meshctl service exec site_web cat /www/index.html
tasks=$(running site_web ID)
check "a second build" meshctl stack deploy --build -c compose.yaml site
check "a deploy without --build" meshctl stack deploy --detach=false -c compose.yaml site
check "an unchanged source replaces no task" prints "$tasks" running site_web ID

export DOCKER_BUILDKIT=0 # BuildKit wants a default bridge
check "docker builds" docker build --quiet --tag hello .
check "docker deploys the result" timeout 300 docker service create --quiet --init --name hello hello
docker context create desktop-linux --docker "host=unix:///run/meshd/$MESHD_LAB/node3/docker.sock" >/dev/null 2>&1
follow push-an-image-from-your-machine
check "the pushed image runs" prints Hi meshctl service exec hello cat /www/index.html
