#!/usr/bin/env bash
# Makes the images of the drills: apps/client from a static program, or apps/databases with PostgreSQL, Redis and etcd from this distribution's packages.
# That archive also has apps/proxies, with nginx and HAProxy.
#
#	images.sh client PROGRAM OUTPUT.tar
#	images.sh databases OUTPUT.tar
set -euo pipefail
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
. "$here/../images.sh"

case $1 in
client)
	install -D -m 755 "$2" "$work/client/client"
	image apps/client "$work/client" '{"Entrypoint":["/client"]}'
	;;
databases)
	postgres_root "$work/databases" redis-server etcd-server etcd-client
	"$here/../unpack.sh" "$work/util-linux" util-linux
	install -m 755 "$work/util-linux/usr/bin/flock" "$work/databases/usr/bin/flock"
	install -m 755 "$here/witness.sh" "$work/databases/witness"
	image apps/databases "$work/databases" '{"Env":["PATH=/usr/bin:/usr/lib/postgresql/bin"],"Entrypoint":["/witness"]}'
	root "$work/proxies" nginx haproxy
	image apps/proxies "$work/proxies" '{"Env":["PATH=/usr/bin:/usr/sbin:/bin"]}'
	;;
*) echo "usage: images.sh client PROGRAM OUTPUT.tar | databases OUTPUT.tar" >&2; exit 2 ;;
esac
save "${*: -1}"
