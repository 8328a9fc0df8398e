# shellcheck shell=bash disable=SC2154
. "$repo/test/suites/docs/requests.sh"

# The laptop is the lab's client machine, with the programs of the gateway's image.
mkdir laptop
docker export "$(docker create --quiet registry.example.com/shop/vpn:1.0 2>/dev/null)" | tar -x -C laptop
wg() { chroot laptop /usr/bin/wg "$@"; }
unshare --mount sh -c 'mount --rbind /dev laptop/dev && exec chroot laptop /usr/bin/wireguard-go -f wg0' >/dev/null 2>&1 &
tunnel=$!
trap 'kill $tunnel' EXIT
gateway_key=$(wg genkey)
(umask 077 && wg genkey >laptop/key)
cat >wg0.conf <<END
[Interface]
Address = 10.8.0.1/24
ListenPort = 51820
PrivateKey = $gateway_key
[Peer]
PublicKey = $(wg pubkey <laptop/key)
AllowedIPs = 10.8.0.2
END
follow a-vpn-gateway
within wg set wg0 private-key /key peer "$(wg pubkey <<<"$gateway_key")" allowed-ips 10.107.0.0/24 endpoint "$(address node2):51900"
ip address add 10.8.0.2/24 dev wg0
ip link set wg0 up
ip route add 10.107.0.0/24 dev wg0
visit() { for _ in 1 2 3 4 5 6; do curl -sS --max-time 3 http://10.107.0.80:8080/ | grep -F 10.8.0.2 || return; done; }
check "the tasks behind the virtual IP see the laptop's address" within visit
follow a-vpn-gateway-2
check "a trace names the gateway's task" prints 'office_vpn.* holds 10.8.0.0/24' meshctl net trace probe 10.8.0.2
check "a container's first packet has the route" on node3 docker run --rm --network office_default busybox ping -c 1 10.8.0.2

docker service update --detach --label-add mesh.allow.from=vpn:9090 office_web >/dev/null
refused() { curl -s --max-time 3 http://10.107.0.80:8080/; [ $? -eq 7 ]; }
check "policy refuses the laptop" within refused
docker service update --detach --label-add mesh.allow.from=vpn:8080 office_web >/dev/null
check "a rule for the gateway admits it" within visit

follow a-second-address
second() { docker exec probe timeout 3 wget -qO- http://10.107.0.200:8080/healthz; }
check "an update replaces its holder" docker service update --quiet --force legacy
check "the second address has followed" second
