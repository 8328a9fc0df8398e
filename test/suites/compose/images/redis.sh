#!/bin/sh -e
case $1 in
serve) ;;
add) exec redis-cli -e rpush notes "$2" >/dev/null ;;
rows) exec redis-cli -e lrange notes 0 -1 ;;
*) exec "$@" ;;
esac

chown -R redis /data
exec /usr/sbin/chroot --userspec redis:redis / redis-server --dir /data --appendonly yes --protected-mode no
