#!/bin/sh
# Runs MariaDB or SQLite on the volume /data, or a statement in it. The table writes is created if it is missing, as an application would do.
#
#	sql mariadb|sqlite serve
#	sql mariadb|sqlite STATEMENT
set -eu
table='CREATE TABLE IF NOT EXISTS writes (id varchar(64) PRIMARY KEY)'
case "$1 $2" in
'mariadb serve')
	exec mariadbd --no-defaults --user=root --datadir=/data --socket=/dev/shm/socket --skip-networking --skip-grant-tables \
		--innodb-buffer-pool-size=16M --innodb-log-file-size=4M --innodb-undo-tablespaces=0 --innodb-use-native-aio=0
	;;
mariadb*) exec mariadb --no-defaults --socket=/dev/shm/socket --skip-column-names --execute "CREATE DATABASE IF NOT EXISTS app; USE app; $table; $2" ;;
'sqlite serve')
	# While this connection is open, new rows stay in the write-ahead log.
	exec sqlite3 -bail /data/app.db "PRAGMA journal_mode=WAL; $table" '.shell touch /dev/shm/ready' '.shell sleep infinity'
	;;
sqlite*) [ -e /dev/shm/ready ] && exec sqlite3 -bail /data/app.db '.timeout 10000' "$table; $2" ;;
esac
