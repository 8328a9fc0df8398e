# shellcheck shell=bash
# test/suites/hosts/setup.sh runs the blocks that remove a node, lock a manager or replace the CA.
runs_on() { [ "$(docker service ps --format '{{.Node}} {{.CurrentState}}' "$1" | awk '$2 == "Running" {print $1}' | sort | xargs)" = "${*:2}" ]; }
manager_status() { [ "$(docker node ls --filter name=node3 --format '{{.ManagerStatus}}')" = "$1" ]; }

docker service create --detach --name web --mode global registry.example.com/shop/web:1.0 >/dev/null
await list-the-nodes
within runs_on web node1 node2 node3
docker node update --availability drain node3 >/dev/null
check "the drained node has no task" within runs_on web node1 node2
follow drain-a-node-2
check "it gets one again" within runs_on web node1 node2 node3

follow managers
check "node3 is a worker" within manager_status ""
follow managers-2
check "node3 is a manager again" within manager_status Reachable

echo word | docker secret create signing-key - >/dev/null
docker node update --label-add vault=yes node2 >/dev/null
docker service create --detach --name shop_signer --secret signing-key --constraint node.labels.vault==yes registry.example.com/shop/worker:1.0 >/dev/null
check "the task runs on the node with the label" within runs_on shop_signer node2
docker node update --label-rm vault node2 >/dev/null
