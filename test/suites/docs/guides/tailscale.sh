# shellcheck shell=bash disable=SC2034,SC2154
. "$repo/test/suites/docs/requests.sh"
page=docs/cloud.md

# test/suites/hosts/run.sh creates the cluster, and has TUN devices. Here the tailnet is a link to node1, which appears after the service.
follow services-only-for-the-tailnet
ip link add tailscale0 up mtu 1280 type veth peer name tailscale0 mtu 1280 netns "$MESHD_LAB-node1"
ip address add 100.64.0.254/24 dev tailscale0
ip -n "$MESHD_LAB-node1" link set tailscale0 up # first, because meshd does not watch the state of veth devices
ip -n "$MESHD_LAB-node1" address add 100.64.0.1/24 dev tailscale0
await services-only-for-the-tailnet-2
check "the port is closed on the public address" curl_exits 7 http://node1:9000
check "the port is closed on a node without the interface" curl_exits 7 http://node2:9000
check "the shop is public" within status_is 200 https://shop.example.com

follow with-a-host-name-and-https
await with-a-host-name-and-https-2
check "the public address does not serve the route" status_is 404 --cacert root.pem https://admin.internal/healthz
ip link delete tailscale0
