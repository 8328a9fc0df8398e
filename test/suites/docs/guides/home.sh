# shellcheck shell=bash disable=SC1091,SC2034,SC2154 # lab.sh sets repo and reads page
page=docs/cloud.md
. "$repo/test/suites/docs/requests.sh"

# One laptop is the rented server. Another gives node1 WireGuard's programs and its own /etc. Both end with this shell.
read -r rented < <(tail -f --pid $$ /dev/null | "$repo/test/programs/laptop.sh" "$MESHD_LAB" 2)
read -r tools < <(tail -f --pid $$ /dev/null | "$repo/test/programs/laptop.sh" "$MESHD_LAB" 3)
rented() { nsenter -t "$rented" -m -p -n "$@"; }
home() { nsenter -t "$tools" -m -p --net="/run/netns/$MESHD_LAB-node1" "$@"; }
as_reader() { "$machine" "$@"; }
key_of() { "$1" sh -c 'wg pubkey </etc/wireguard/entry.key'; }

# This machine is the home's NAT and the visitor. Names resolve to node1, so it diverts its requests, and the CA's, to the rented server.
visitor=192.168.72.1
rented ip address add 203.0.113.1/32 dev eth0
ip route add 203.0.113.1 via 192.168.72.2
home ip route add 203.0.113.1 via "$(address client)"
nft "table ip home {
	chain names { type nat hook output priority -100; ip daddr $(address node1) tcp dport {80,443} dnat to 203.0.113.1; }
	chain router { type nat hook postrouting priority 100; oifname home2 masquerade random; }
}"
trap 'nft delete table ip home; home ip route delete 203.0.113.1' EXIT

for machine in rented home; do follow a-server-at-home; done
PEER=$(key_of home) machine=rented follow a-server-at-home-2
PEER=$(key_of rented) machine=home follow a-server-at-home-3
meshctl service create --quiet --name web --constraint node.hostname==node1 --publish 8080:8080 --publish 8081:8080 \
	--label mesh.http.host=home.example.com registry.example.com/shop/web:1.0 >/dev/null

check "HTTPS has the visitor's address" within body_has "$visitor" https://home.example.com
check "so has the published port" body_has "^client $visitor" 'http://203.0.113.1:8080/?text'
for url in https://home.example.com http://203.0.113.1:8080; do check "$url carries full packets" sample transfer "$url"; done
check "another port is open at home" status_is 200 http://node1:8081
rented ip route add "$(address node2)" dev entry
rented wg set entry peer "$(key_of home)" allowed-ips 0.0.0.0/0
for port in 8081 2377; do check "visitors do not reach port $port" curl_exits 7 "203.0.113.1:$port"; done
for target in 192.168.250.2:{8081,2377} "$(address node2):8080"; do
	check "the rented server does not reach $target" fails_with '\(28\)' rented curl -sS --connect-timeout 2 "$target"
done
for machine in rented home; do check "the $machine server ends the tunnel" as_reader wg-quick down entry; done
