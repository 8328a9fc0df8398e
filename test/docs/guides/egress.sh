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
