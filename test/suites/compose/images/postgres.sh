#!/bin/sh -e
export PGDATA=/var/lib/postgresql/data PGUSER=postgres
case $1 in
serve) ;;
add) exec psql -qh 127.0.0.1 -c "INSERT INTO notes (note) VALUES ('$2')" ;;
rows) exec psql -Ath 127.0.0.1 -c 'SELECT note FROM notes ORDER BY id' ;;
*) exec "$@" ;;
esac

if [ "$(id -u)" = 0 ]; then
	chown -R postgres "$PGDATA"
	chmod 700 "$PGDATA"
	exec /usr/sbin/chroot --userspec postgres:postgres / "$0" serve
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
	initdb --no-locale --no-sync --auth trust
	echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
	pg_ctl -o "-c listen_addresses=''" start
	for script in $(find /docker-entrypoint-initdb.d -name '*.sql' | sort); do psql -v ON_ERROR_STOP=1 -f "$script"; done
	pg_ctl stop
fi
exec postgres -c 'listen_addresses=*' -c jit=off
