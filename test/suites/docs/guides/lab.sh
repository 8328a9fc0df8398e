# shellcheck shell=bash
# test/suites/docs/lab.sh starts and removes its lab with the first and the last block of this page.
replaced() { [ "$(docker service ps --filter desired-state=running --format '{{.Node}} {{.CurrentState}}' web | grep -c '^node[12] Running')" = 3 ]; }
is_back() { docker node ls --format '{{.Hostname}} {{.Status}} {{.ManagerStatus}}' | grep -E '^node3 Ready (Reachable|Leader)'; }

follow run-a-service
await run-a-service-2
follow cut-the-power-of-a-node
check "the task is replaced" within replaced
await cut-the-power-of-a-node-2
follow cut-the-power-of-a-node-3
set_name_server node3
check "the node is back" within is_back
check "it can pull images" within on node3 docker pull busybox
