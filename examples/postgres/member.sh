#!/bin/sh
# Starts a member, or checks its health.
#
#	member.sh start|health
set -eu

case $1 in
start)
	password=$(cat /run/secrets/password)
	export PATRONI_SUPERUSER_PASSWORD="$password" PATRONI_REPLICATION_PASSWORD="$password"
	export PATRONI_RESTAPI_USERNAME=postgres PATRONI_RESTAPI_PASSWORD="$password"
	exec patroni /patroni.yaml
	;;
health)
	# An update must wait until the new task replicates. From then on only Patroni has to work, because a restart does not help a member
	# that has lost etcd or its primary.
	[ ! -e /tmp/joined ] || exec python3 -c 'import urllib.request as r; r.urlopen("http://127.0.0.1:8008/liveness")'
	[ "$(psql -Atc "SELECT NOT pg_is_in_recovery() OR EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')")" = t ]
	touch /tmp/joined
	;;
esac
