# shellcheck shell=bash disable=SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/databases.md
# shellcheck source=test/suites/docs/tasks.sh
. "$repo/test/suites/docs/tasks.sh"

install -d -o 70 -g 70 -m 700 /mnt/nfs/db
echo teapot | meshctl secret create password - >/dev/null
check "a fenced service starts" meshctl service create --quiet --name shop_db --label mesh.fence=true --env POSTGRES_PASSWORD_FILE=/run/secrets/password \
	--secret password --mount type=bind,source=/mnt/nfs/db,target=/var/lib/postgresql/data postgres:17
check "the database serves" within meshctl service exec shop_db pg_isready
check "its data is on the share" test -s /mnt/nfs/db/PG_VERSION
task=$(running shop_db ID)
meshctl service update --detach --label-rm mesh.fence shop_db >/dev/null
follow fencing
check "the service converges" meshctl service scale shop_db=1
check "the label causes no restart" runs shop_db 1 ID "$task"
