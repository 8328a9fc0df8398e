#!/bin/sh
# Prints what a user sees in a container, as lines of FACT=VALUE. The arguments are servers to call, as NAME:PORT.
# shellcheck disable=SC2046 # each value becomes one line
echo rows=$(/entrypoint rows || echo no response)
echo queue=$(cat "/data/queue@$(hostname)")
echo config=$(cat /etc/app/app.conf)
echo mounted file=$(cat /etc/state.json)
echo scratch file=$(cat /tmp/scratch)
echo "environment=$GREETING $SHARED"
echo "version=$VERSION"
for server; do
	case $server in
	*:80) echo "call to $server=$(timeout 3 wget -qO- "http://$server/" || echo no response)" ;;
	*) echo "call to $server=$(timeout 3 nc "${server%:*}" "${server#*:}" -e echo >/dev/null && echo connected || echo no response)" ;;
	esac &
done
wait
