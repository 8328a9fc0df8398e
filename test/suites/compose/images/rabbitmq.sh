#!/bin/sh -e
export HOME=/var/lib/rabbitmq RABBITMQ_LOGS=- RABBITMQ_LOG_BASE=/tmp RABBITMQ_ENABLED_PLUGINS_FILE=/tmp/plugins LANG=C.UTF-8
case $1 in
serve) ;;
add) exec amqp-declare-queue --durable --queue "$2" >/dev/null ;; # a row is a durable queue
rows)
	nc 127.0.0.1 5672 -e true # an earlier rabbitmqctl would create a cookie that only root can read
	queues=$(rabbitmqctl --silent list_queues name)
	echo "$queues" | sort
	exit
	;;
*) exec "$@" ;;
esac

chown -R rabbitmq "$HOME"
exec /usr/sbin/chroot --userspec rabbitmq:rabbitmq / rabbitmq-server
