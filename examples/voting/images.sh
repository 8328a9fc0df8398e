#!/usr/bin/env bash
# Makes images without a registry and without an engine, in the format of `docker save`: the voting app from our own static program, or
# the real Redis and PostgreSQL from this distribution's packages. The same input gives the same bytes.
#
#	images.sh app PROGRAM OUTPUT.tar
#	images.sh databases OUTPUT.tar
set -euo pipefail
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
. "$here/../../test/tools/images.sh"

app() {
	mkdir "$work/app"
	install -m 755 "$1" "$work/app/voting"
	image voting/app "$work/app" '{"Entrypoint":["/voting"]}'
}

databases() {
	local path='"PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/lib/postgresql/bin"'
	echo "voting: Redis and PostgreSQL from this distribution's packages"
	root "$work/redis" redis-server
	image voting/redis "$work/redis" "{\"Env\":[$path],\"User\":\"redis\",\"WorkingDir\":\"/data\",\"Entrypoint\":[\"redis-server\"],\"Cmd\":[\"--protected-mode\",\"no\",\"--save\",\"\"]}"
	postgres_root "$work/postgres"
	install -m 755 "$here/postgres.sh" "$work/postgres/entrypoint"
	image voting/postgres "$work/postgres" "{\"Env\":[$path],\"User\":\"postgres\",\"Entrypoint\":[\"/entrypoint\"],\"Volumes\":{\"/var/lib/postgresql\":{}}}"
}

kind=$1 output=$(realpath -m "${*: -1}")
case $kind in
app) app "$2" ;;
databases) databases ;;
*) echo "usage: images.sh app PROGRAM OUTPUT.tar | databases OUTPUT.tar" >&2; exit 2 ;;
esac
save "$output"
