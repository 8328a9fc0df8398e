# shellcheck shell=bash
# Causes the faults that the page shows, and applies its remedies.
image=registry.example.com/shop/api:1.0
create() { docker service create --detach --name "$@" >/dev/null; }

await run-the-doctor
follow report-a-bug

docker network create --driver overlay back >/dev/null
create api --network back "$image"
create reports --constraint node.labels.disk==ssd "$image"
create worker "$image" sh -c 'echo DATABASE_URL is not set; exit 1'

await a-task-stays-pending
follow a-task-stays-pending-2
check "the task starts with the label" within meshctl service exec reports true
await a-task-starts-again-and-again
await a-task-starts-again-and-again-2

within meshctl net trace reports.1 node1
fails from-another-service
docker service update --detach --network-add back reports >/dev/null
check "a shared network repairs the path" within meshctl net trace reports.1 api:8080
docker node update --label-rm disk node2 >/dev/null
