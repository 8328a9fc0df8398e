# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

# The container is on another node than the one that gets the commands.
echo 'services: {web: {deploy: {placement: {constraints: [node.hostname == node2]}}}}' >compose.override.yaml

follow stop-and-start
check "ps shows the stopped container" prints "blog-web-1 exited" meshctl compose ps --status exited --format '{{.Name}} {{.State}}'
check "it keeps its volume in use" grep . <(on node2 docker ps --all --quiet --filter volume=blog_uploads)
follow stop-and-start-2
check "the new file is there" prints About meshctl compose exec -T web cat /site/about.html </dev/null
task=$(meshctl compose ps --quiet)
follow new-images
follow run-a-command
check "the replica has stayed, with its files" prints Hello docker exec "$task" cat /site/index.html
check "the copies are gone" prints "" meshctl config ls --quiet --filter name=blog_run-
follow reach-a-container
check "a path needs the node" grep "only an admin on a node" <(meshctl compose run -v ./out:/out web true 2>&1)
check "restart" meshctl compose restart -t 1
check "it has sent the edited file" prints Draft docker exec blog-web-1 cat /site/index.html
check "down" meshctl compose down -t 1 --volumes
