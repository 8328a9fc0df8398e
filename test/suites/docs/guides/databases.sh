# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

# The page has its data on node3.
for node in node1 node2; do meshctl node update --availability pause "$node" >/dev/null; done
meshctl service create --detach --name shop_cache --mount source=shop_cache,target=/data redis:8 >/dev/null
follow deploy-it
check "the cache starts beside the database" within runs shop_cache 1 Node node3
for node in node1 node2; do meshctl node update --availability active "$node" >/dev/null; done
await deploy-it-2
follow connect-to-it
meshctl compose run --rm db </dev/null >second 2>&1 &
check "run starts no second server" within mentions "a second server would corrupt the data" cat second
kill $!
follow dump-and-restore
meshctl service exec shop_db psql -U postgres -c 'DELETE FROM products' >/dev/null
follow dump-and-restore-2

install -d -m 777 /mnt/dumps
follow a-dump-every-night
follow caches
meshctl service update --detach --label-add mesh.volume.move=false shop_db >/dev/null
meshctl node update --availability drain node3 >/dev/null
check "the database waits" within mentions 'Pending.*shop_pgdata is on node node3, whose availability is drain.*Shutdown' \
	meshctl service ps --no-trunc --format '{{.CurrentState}} {{.Error}}' shop_db
check "the cache does not wait" within runs shop_cache 1 Node 'node[12]'
typing y start-on-another-node
check "the database starts on another node" within runs shop_db 1 Node 'node[12]'
check "both copies are listed" within mentions "released; other copy on" meshctl volume ls --all-nodes
meshctl node update --availability active node3 >/dev/null

# The job's dump must fill the empty database.
mv /mnt/dumps/shop-*.dump shop.dump
follow dump-and-restore-2
