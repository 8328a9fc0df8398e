# shellcheck shell=bash disable=SC2154
. "$repo/test/docs/requests.sh"

# The client machine is the outside server, by its names and at 192.0.2.10.
office() {
	ip address "$1" 192.0.2.10/32 dev lo
	for node in node{1,2,3}; do ip -n "$MESHD_LAB-$node" route "$1" 192.0.2.10 via "$(address client)"; done
}
office add
sample serve >/dev/null 2>&1 &
server=$!
trap 'kill "$server"; office delete' EXIT

refuses() { prints 'Connection refused' meshctl service exec billing sh -c "! wget -qO- -T 5 http://$1/ 2>&1"; }

follow allow-a-name
check "another port of the name is refused" refuses pay.example.org:443
check "another address is refused" refuses 192.0.2.10:8080
fails other-names-do-not-resolve
await other-names-do-not-resolve-2
follow allow-addresses
follow restrict-a-range-for-all-services
fails restrict-a-range-for-all-services-2
follow restrict-a-range-for-all-services-3
follow restrict-a-range-for-all-services-4

# The nodes' link also gets the subnet of the floating address.
subnet() {
	ip route "$1" 203.0.113.0/24 dev eth0
	for i in 1 2 3; do ip -n "$MESHD_LAB-node$i" address "$1" "203.0.113.$i/24" dev eth0; done
}
subnet add
trap 'kill "$server"; office delete; subnet delete' EXIT

url='http://pay.example.org:8080/?text'
comes_from() { prints "^client $1\$" meshctl service exec billing wget -qO- -T 5 "$url"; }

follow a-fixed-source-address
await a-fixed-source-address-2
for node in node{1,2,3}; do
	[ "$(meshctl address ls --format '{{.Node}}')" = "$node" ] || check "the address moves" meshctl address move 203.0.113.10 --to "$node"
	check "connections leave through $node" comes_from 203.0.113.10
done
follow a-fixed-source-address-3
check "the first connection of a job has the address" timeout 60 meshctl service create --quiet --name once --mode global-job --restart-condition none \
	--label mesh.egress=203.0.113.10 busybox sh -c "wget -qO- -T 5 '$url' | grep -x 'client 203.0.113.10'"
meshctl service rm once >/dev/null
follow the-address-of-a-node
check "connections come from the node" within comes_from "$(address node2)"
