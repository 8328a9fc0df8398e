# shellcheck shell=bash disable=SC2154
. "$repo/test/suites/docs/requests.sh"

follow from-a-domain-to-https
await from-a-domain-to-https-2
check "the site is online" within status_is 200 https://shop.example.com
await from-a-domain-to-https-3
check "every node serves it" within status_is 200 --connect-to ::node3: https://shop.example.com

follow routes
check "api gets /api, without the prefix" within body_has '^version 2.0$' 'https://shop.example.com/api/?text'
check "web gets the rest" within body_has '^version 1.0$' 'https://shop.example.com/?text'
await routes-2

forwarded=(-H 'X-Forwarded-For: 198.51.100.7' https://shop.example.com)
ip address add 192.0.2.9/32 dev lo
lab exec node1 -- ip route add 192.0.2.9 via "$(address client)"
follow behind-a-load-balancer
check "the load balancer names the client" within body_has '"forwarded":"198.51.100.7"' --interface 192.0.2.9 "${forwarded[@]}"
check "other machines cannot" body_has "\"forwarded\":\"$(address client)\"" "${forwarded[@]}"
await health-checks-of-a-load-balancer
meshctl swarm update --http-proxies= >/dev/null
lab exec node1 -- ip route delete 192.0.2.9
ip address delete 192.0.2.9/32 dev lo
