# shellcheck shell=bash disable=SC2154
image=registry.example.com/shop/vpn:1.0

# The laptop is a container on the engine's own bridge, outside of the cluster's networks.
docker run --quiet --detach --name laptop --cap-add NET_ADMIN "$image" sleep infinity >/dev/null
laptop() { docker exec -i laptop "$@"; }
gateway_key=$(laptop wg genkey </dev/null) laptop_key=$(laptop wg genkey </dev/null)
cat >wg0.conf <<END
[Interface]
Address = 10.8.0.1/24
ListenPort = 51820
PrivateKey = $gateway_key
[Peer]
PublicKey = $(laptop wg pubkey <<<"$laptop_key")
AllowedIPs = 10.8.0.2
END
follow a-vpn-gateway
laptop sh -c 'cat >/tmp/wg0.conf' <<END
[Interface]
Address = 10.8.0.2/24
PrivateKey = $laptop_key
[Peer]
PublicKey = $(laptop wg pubkey <<<"$gateway_key")
AllowedIPs = 10.7.0.0/24
Endpoint = $(address node2):51900
END
check "the laptop connects" docker exec laptop wg-quick up /tmp/wg0.conf
visit() { for _ in 1 2 3 4 5 6; do docker exec laptop busybox timeout 3 busybox wget -qO- http://10.7.0.80:8080/healthz || return; done; }
check "the laptop reaches the virtual IP" within visit
follow a-vpn-gateway-2
follow a-vpn-gateway-3
check "a container's first packet has the route" on node3 docker run --rm --network office_default busybox ping -c 1 10.8.0.2

docker service update --detach --label-add mesh.allow.from=vpn:9090 office_web >/dev/null
refused() { { visit || true; } 2>&1 | grep refused; }
check "policy refuses the laptop" within refused
docker service update --detach --label-add mesh.allow.from=vpn:8080 office_web >/dev/null
check "a rule for the gateway admits it" within visit

follow a-second-address
second() { docker exec probe timeout 3 wget -qO- http://10.7.0.200:8080/healthz; }
check "an update replaces its holder" docker service update --quiet --force legacy
check "the second address has followed" second
