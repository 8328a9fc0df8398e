#!/bin/sh
# Starts PostgreSQL. On an empty volume it first creates a database, or copies that of the server PRIMARY to become its replica.
#
#	start.sh [PRIMARY]
set -eu
data=/var/lib/postgresql/cluster
PGPASSWORD=$(cat /run/secrets/password)
export PGPASSWORD

if [ ! -d "$data" ]; then
	rm -rf "$data.new"
	if [ $# -eq 0 ]; then
		initdb --pgdata "$data.new" --username postgres --pwfile /run/secrets/password --auth-host scram-sha-256 --encoding UTF8
		printf 'host %s all all scram-sha-256\n' all replication >>"$data.new/pg_hba.conf"
		sync "$data.new/pg_hba.conf" # initdb has synced the rest
	else
		until pg_isready --host "$1"; do sleep 1; done
		pg_basebackup --pgdata "$data.new" --host "$1" --username postgres --checkpoint fast --write-recovery-conf
	fi
	mv "$data.new" "$data" # an interrupted start leaves no partial database
	sync /var/lib/postgresql
fi
# A replica can catch up as long as the primary has the log that it missed. A primary that stops waits for an unreachable replica until the timeout.
exec postgres -D "$data" -c listen_addresses='*' -c wal_keep_size=1GB -c wal_sender_timeout=10s -c wal_receiver_timeout=10s
