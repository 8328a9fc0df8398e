# shellcheck shell=bash disable=SC2154 # lab.sh sets repo
# shellcheck source=test/docs/tasks.sh
. "$repo/test/docs/tasks.sh"
sql() { meshctl service exec db psql -U postgres -Atc "$1"; }
activate() { meshctl node update --availability active "$1" >/dev/null; }

# The page has its data on node3, and the drain takes it to node1.
for node in node1 node2; do meshctl node update --availability pause "$node" >/dev/null; done
follow retiring-a-machine
activate node1
follow empty-the-node
activate node2
activate node3
follow move-one-volume
check "the database runs on node2" runs db 1 Node node2
check "it has its data" prints teapot sql 'SELECT name FROM products'
follow follow-or-cancel-a-move
copies() { meshctl volume ls --all-nodes --format '{{.Name}} {{.Node}}' | grep '^pgdata '; }
await the-old-copy
sql 'DELETE FROM products' >/dev/null
follow go-back-to-it
check "it has the data from before the move" prints teapot sql 'SELECT name FROM products'
check "the canceled move has left no empty volume" within prints "pgdata node2" copies
