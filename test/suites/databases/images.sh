#!/usr/bin/env bash
# Makes the images of the drills: apps/client from a static program, or apps/databases with PostgreSQL, Redis and etcd from this distribution's packages.
# That archive also has apps/proxies, with nginx and HAProxy. localhost/apps/sql has MariaDB and SQLite.
#
#	images.sh client PROGRAM OUTPUT.tar
#	images.sh databases OUTPUT.tar
#	images.sh sql OUTPUT.tar
set -euo pipefail
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
. "$here/../../tools/images.sh"

add_witness() {
	"$here/../../tools/unpack.sh" "$work/util-linux" util-linux
	install -m 755 "$work/util-linux/usr/bin/flock" "$1/usr/bin/flock"
	install -m 755 "$here/witness.sh" "$1/witness"
}

case $1 in
client)
	install -D -m 755 "$2" "$work/client/client"
	image apps/client "$work/client" '{"Entrypoint":["/client"]}'
	;;
databases)
	postgres_root "$work/databases" redis-server etcd-server etcd-client
	add_witness "$work/databases"
	image apps/databases "$work/databases" '{"Env":["PATH=/usr/bin:/usr/lib/postgresql/bin"],"Entrypoint":["/witness"]}'
	root "$work/proxies" nginx haproxy
	image apps/proxies "$work/proxies" '{"Env":["PATH=/usr/bin:/usr/sbin:/bin"]}'
	;;
sql)
	root "$work/sql" mariadb-server-core mariadb-client-core sqlite3
	rm -f "$work"/sql/usr/bin/{innochecksum,mariadb-check,mariadb-upgrade,my_print_defaults,resolveip} # 5 MB each
	add_witness "$work/sql"
	install -m 755 "$here/sql.sh" "$work/sql/usr/bin/sql"
	image localhost/apps/sql "$work/sql" '{"Env":["PATH=/usr/bin:/usr/sbin"],"Entrypoint":["/witness"]}'
	;;
*) echo "usage: images.sh client PROGRAM OUTPUT.tar | databases OUTPUT.tar | sql OUTPUT.tar" >&2; exit 2 ;;
esac
save "${*: -1}"
