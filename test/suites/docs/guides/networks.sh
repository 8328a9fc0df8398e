# shellcheck shell=bash disable=SC2034,SC2154
. "$repo/test/suites/docs/requests.sh"

follow connect-services
await connect-services-2
check "api reaches the cache" within prints '^[+]OK' meshctl service exec shop_api sh -c 'echo quit | nc cache 6379'
fails connect-services-3

resolves_to() { [ "$(meshctl service exec shop_web nslookup -type=a "$2" | grep -c ^Name:)" -eq "$1" ]; }
docker service scale --detach shop_api=3 >/dev/null
for name in tasks.api all.api; do check "$name has all tasks" within resolves_to 3 "$name"; done
for name in api shop_api api.shop_front 2.api shop.example.com; do check "$name has one address" resolves_to 1 "$name"; done

follow connect-two-stacks
docker service create --detach --name guest --network shared registry.example.com/shop/web:1.0 >/dev/null
check "the full name works from outside the stack" within meshctl service exec guest wget -qO- http://billing_api:8080/healthz

follow encryption
follow encrypted-networks
check "the network is encrypted" prints encrypted docker network inspect --format '{{.Options}}' payments
follow encrypted-networks-2

follow attach-a-standalone-container
on node2 await attach-a-standalone-container-2

follow ipv6
check "a network has only IPv6" prints '^fd[0-9a-f:]*/64$' docker network inspect --format '{{range .IPAM.Config}}{{.Subnet}}{{end}}' only6

page=docs/routers.md
if unshare --net sh -c 'ip link add a0 type veth peer name b0 && ip link add link a0 type macvlan' 2>/dev/null; then
	ip link add lan type bridge
	ip address add 192.168.50.1/24 dev lan
	ip link set lan up
	for node in node{1,2,3}; do
		ip link add "lan-$node" up master lan type veth peer name eth1 netns "$MESHD_LAB-$node"
		ip -n "$MESHD_LAB-$node" link set eth1 up
		on "$node" follow put-tasks-on-your-lan
	done
	follow put-tasks-on-your-lan-2
	on_lan() { status_is 200 "http://$(meshctl service exec kiosk ip -4 address | grep -o '192[.]168[.]50[.][0-9]*/' | tr -d /):8080/"; }
	check "the LAN reaches the task" within on_lan
	within clear_cluster
	for node in node{1,2,3}; do
		within on "$node" docker network rm lan-config
		ip link delete "lan-$node"
	done
	ip link delete lan
else
	skip put-tasks-on-your-lan 'this kernel has no macvlan'
fi
