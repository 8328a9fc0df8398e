#!/bin/sh -e
# A server that starts in milliseconds, with the habits of several real ones.
case $1 in
serve) ;;
add) echo "$2" | tee -a /data/rows >>"/data/queue@$(hostname)"; exit ;; # RabbitMQ files its data under the host name
rows) pidof httpd >/dev/null; exec cat /data/rows ;;
*) exec "$@" ;;
esac

trap 'exit 0' TERM # as Redis
chown -R 99:99 /data
[ ! -e /etc/state.json ] || [ -z "$CHOWN" ] || chown 99:99 /etc/state.json
if [ ! -e /data/rows ]; then # as the databases, which never repeat an import
	touch /data/rows
	for script in $(find /docker-entrypoint-initdb.d -name '*.sh' | sort); do sh -e "$script"; done
fi
echo "$GREETING $VERSION" >/www/index.html
cat /proc/sys/kernel/random/uuid >/www/process
if [ -n "$UPSTREAM" ]; then # as a proxy
	printf '#!/bin/sh\necho\nwget -qO- http://%s/\n' "$UPSTREAM" >/www/cgi-bin/upstream
	chmod +x /www/cgi-bin/upstream
fi
address=0.0.0.0
if [ -n "$LISTEN" ]; then # Kafka listens on the name of its service. Unlike nslookup, ping also reads /etc/hosts.
	address=$(ping -4 -c 1 -W 1 "$LISTEN" | sed -n '1s/.*(\(.*\)).*/\1/p')
fi
httpd -f -u 99:99 -h /www -p "${address:?}:80" &
wait $!
