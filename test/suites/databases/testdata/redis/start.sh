#!/bin/sh
# Starts a Redis server or a Sentinel. Both record the current master in their configuration file, so the file is on the volume and is written only once.
# Members announce their names, because addresses change when tasks or services are replaced.
#
#	start.sh server|sentinel
set -eu
name=$(uname -n)
cd /data

server() {
	echo "replica-announce-ip $name"
	[ "$name" = redis-1 ] || echo "replicaof redis-1 6379"
}

sentinel() {
	cat <<-END
		sentinel resolve-hostnames yes
		sentinel announce-hostnames yes
		sentinel announce-ip $name
		sentinel monitor main redis-1 6379 2
		sentinel down-after-milliseconds main 5000
		sentinel failover-timeout main 15000
	END
}

if [ ! -f redis.conf ]; then
	"$1" >redis.conf.new
	mv redis.conf.new redis.conf
fi
case $1 in
server) exec redis-server /data/redis.conf --protected-mode no --appendonly yes --appendfsync always --min-replicas-to-write 1 --repl-diskless-sync-delay 0 ;;
sentinel) exec redis-server /data/redis.conf --sentinel ;;
esac
