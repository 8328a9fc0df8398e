#!/bin/sh
# Makes the database when the volume is empty, then becomes the server. The password is POSTGRES_PASSWORD, or stands in the file
# that POSTGRES_PASSWORD_FILE names. POSTGRES_USER and POSTGRES_DB are optional, as in the public image.
set -eu
data=/var/lib/postgresql/data
if [ ! -s "$data/PG_VERSION" ]; then
	user=${POSTGRES_USER:-postgres} password=${POSTGRES_PASSWORD:-}
	[ -z "${POSTGRES_PASSWORD_FILE:-}" ] || password=$(cat "$POSTGRES_PASSWORD_FILE")
	[ -n "$password" ] || { echo "no password in ${POSTGRES_PASSWORD_FILE:-POSTGRES_PASSWORD}" >&2; exit 1; }
	database=${POSTGRES_DB:-$user}
	case $database in *[\"\\]* | *[[:cntrl:]]*) echo "the database's name must not contain quotes, backslashes or control characters" >&2; exit 1 ;; esac
	rm -rf "$data.new"
	printf '%s\n' "$password" |
		initdb --pgdata "$data.new" --username "$user" --pwfile /dev/stdin --auth-host scram-sha-256 --no-locale --encoding UTF8
	[ "$database" = postgres ] || echo "CREATE DATABASE \"$database\"" | postgres --single -D "$data.new" -c exit_on_error=on postgres
	echo 'host all all all scram-sha-256' >>"$data.new/pg_hba.conf"
	sync "$data.new/pg_hba.conf" # or a power cut would lock all clients out
	mv "$data.new" "$data" # a power cut leaves no half of one
fi
exec postgres -D "$data" -c listen_addresses='*' -c jit=off
