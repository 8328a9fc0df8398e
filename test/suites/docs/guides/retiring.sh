# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/operations.md
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"
sql() { meshctl service exec db psql -U postgres -Atc "$1"; }
activate() { meshctl node update --availability active "$1" >/dev/null; }

# The page has its data on node3, and the drain takes it to node1.
for node in node1 node2; do meshctl node update --availability pause "$node" >/dev/null; done
echo teapot | meshctl secret create password - >/dev/null
check "a database starts" meshctl service create --quiet --name db --secret password --env POSTGRES_PASSWORD_FILE=/run/secrets/password \
	--mount source=pgdata,target=/var/lib/postgresql/data --health-cmd 'pg_isready --host 127.0.0.1' postgres:17
sql "CREATE TABLE products AS SELECT 'teapot' AS name" >/dev/null
activate node1
follow drain-a-node
activate node2
activate node3

page=docs/volumes.md
follow move-a-volume
check "the database runs on node2" runs db 1 Node node2
check "it has its data" prints teapot sql 'SELECT name FROM products'
check "a slow move starts" meshctl volume move --detach --rate 1MB pgdata --to node1
check "it is canceled" meshctl volume cancel pgdata
check "the list says so" mentions "failed .* canceled by the user" meshctl volume operations pgdata
copies() { meshctl volume ls --all-nodes --format '{{.Name}} {{.Node}}' | grep '^pgdata '; }
check "the old copy expires" within mentions "kept until" meshctl volume ls --all-nodes
sql 'DELETE FROM products' >/dev/null
follow the-old-copy
check "it has the data from before the move" prints teapot sql 'SELECT name FROM products'
check "the canceled move has left no empty volume" within prints "pgdata node2" copies
