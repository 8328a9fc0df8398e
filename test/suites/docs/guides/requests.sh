# shellcheck shell=bash

# reaches N succeeds if the requests of web reach N tasks.
reaches() { [ "$(meshctl service exec shop_web sample get -n 60 -field hostname api:8080 | sort -u | wc -l)" -eq "$1" ]; }
running_on() { docker service ps --filter desired-state=running --format '{{.Node}}' "$1"; }

follow balance-requests
check "requests reach all tasks" within reaches 3
await see-the-calls
fails stop-a-bad-version
follow stay-within-a-zone
zone='node[23]'
[ "$(running_on shop_web)" != node1 ] || zone=node1
check "requests stay in the zone" within reaches "$(running_on shop_api | grep -c "$zone")"
for node in node{1,2,3}; do docker node update --label-rm zone "$node" >/dev/null; done
