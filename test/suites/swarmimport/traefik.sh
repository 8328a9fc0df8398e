#!/usr/bin/env bash
# Moves HTTPS from a real Traefik to meshd under load, with the commands of docs/traefik.md, and checks that no request is lost.
# Both order from Pebble, which runs on the lab's client machine. MODE=host publishes Traefik's ports in that mode.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
. test/suites/hosts/checks.sh
. test/suites/docs/page.sh
page=docs/traefik.md
lab=traefik$$
work=$repo/build/$lab
traefik=$(realpath "${TRAEFIK:-build/bench/conda/bin/traefik}")
mode=${MODE:-ingress}
export PATH=$repo/bin:$PATH DOCKER_HOST=unix:///run/meshd/$lab/node1/meshd.sock
started=()

tear_down() {
	kill "${started[@]}" 2>/dev/null || true
	meshctl lab down --name "$lab" >/dev/null 2>&1 || true
	rm -rf "$work"
}

outside() { nsenter --net="/run/netns/$lab-client" "$@"; }
address() { ip -n "$lab-$1" -br -4 address show dev eth0 | awk '{sub("/.*", "", $3); print $3}'; }
get() { outside curl -sS --fail --noproxy '*' -m 30 --cacert "$work/root.pem" --connect-to "::$entry:" "$@"; }
lists() { meshctl http ls | tee /dev/stderr | grep -- "$1"; }
serial() { outside openssl s_client -connect "$entry:443" -servername "$1" </dev/null 2>/dev/null | openssl x509 -noout -serial; }
differs() { [ "$(serial "$1")" != "$2" ] && get "https://$1/"; }
not() { ! "$@"; }
served_by() { [ "$(get -o /dev/null -w 'by:%header{x-proxy}' https://shop.example.com/)" = "by:$1" ]; }
stopped() { [ -z "$(docker ps -q --filter name=traefik)" ]; }
as_reader() { env --chdir "$work" "$@"; }

# load repeats requests, and writes a line for each.
load() {
	while [ ! -e "$work/end" ]; do
		get -o /dev/null -w '%{exitcode} %{http_code} by:%header{x-proxy}\n' "$@" || true
	done >"$work/load-$BASHPID" 2>&1
}

trap tear_down EXIT
mkdir -p "$work"
meshctl lab up --name "$lab" --nodes 2 --managers 1 >/dev/null
meshctl lab load --name "$lab" build/sample.tar >/dev/null
client=$(address client)
entry=$(address node2)
[ "$mode" = ingress ] || entry=$(address node1)

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -addext "subjectAltName=IP:$client" -keyout "$work/ca.key" -out "$work/ca.pem" 2>/dev/null
echo "$entry shop.example.com cart.example.com new.example.com" >"$work/hosts"
cat >"$work/pebble.json" <<END
{"pebble": {"listenAddress": "$client:14000", "managementListenAddress": "$client:15000", "certificate": "$work/ca.pem", "privateKey": "$work/ca.key",
 "httpPort": 80, "tlsPort": 443, "keyAlgorithm": "ecdsa", "retryAfter": {"authz": 1, "order": 1}, "profiles": {"default": {"validityPeriod": 7776000}}}}
END
PEBBLE_VA_NOSLEEP=1 PEBBLE_AUTHZREUSE=0 nsenter --net="/run/netns/$lab-client" unshare --mount \
	sh -c "mount --bind '$work/hosts' /etc/hosts && exec build/acme/pebble -config '$work/pebble.json'" >"$work/pebble.log" 2>&1 &
started+=($!)
within outside curl -sS --fail --noproxy '*' --cacert "$work/ca.pem" -o "$work/root.pem" "https://$client:15000/roots/0"
meshctl swarm update --acme "https://$client:14000/dir" --acme-roots "$work/ca.pem" >/dev/null

create() { docker service create --detach --quiet --no-resolve-image --update-monitor 1ms --network front "$@" >/dev/null; }
docker network create --driver overlay front >/dev/null
# shellcheck disable=SC2016 # the backticks are Traefik's
create --name shop --replicas 2 --label traefik.enable=true --label 'traefik.http.routers.shop.rule=Host(`cart.example.com`) || Host(`shop.example.com`)' \
	--label traefik.http.routers.shop.tls.certresolver=ca --label traefik.http.services.shop.loadbalancer.server.port=8080 \
	--label traefik.http.routers.shop.middlewares=mark --label traefik.http.middlewares.mark.headers.customresponseheaders.X-Proxy=traefik meshd/sample:latest
libraries=() # the sample image has no dynamic loader
for dir in /lib /lib64; do [ ! -d $dir ] || libraries+=(--mount "type=bind,source=$dir,target=$dir,readonly"); done
acme=--certificatesresolvers.ca.acme
create --name traefik --replicas 0 --constraint node.role==manager --user 0 --publish "mode=$mode,published=80,target=80" --publish "mode=$mode,published=443,target=443" \
	--mount "type=bind,source=$traefik,target=/traefik,readonly" --mount "type=bind,source=$work,target=/data" "${libraries[@]}" \
	--mount type=bind,source=/var/run/docker.sock,target=/var/run/docker.sock,readonly --env LEGO_CA_CERTIFICATES=/data/ca.pem --no-healthcheck --entrypoint /traefik meshd/sample:latest \
	--global.checknewversion=false --entrypoints.web.address=:80 --entrypoints.secure.address=:443 \
	--providers.swarm.network=front --providers.swarm.exposedbydefault=false --providers.swarm.refreshseconds=2 \
	"$acme.caserver=https://$client:14000/dir" "$acme.email=admin@example.com" "$acme.storage=/data/acme.json" "$acme.httpchallenge.entrypoint=web" "$acme.httpchallenge.delay=3s"
docker service update --detach --no-resolve-image --replicas 1 traefik >/dev/null # the first update sorts the mounts, which would replace a task
within served_by traefik || { docker service ps --no-trunc traefik; docker service logs --tail 20 traefik; tail "$work/pebble.log"; exit 1; }
original=$(serial shop.example.com)

loads=()
for version in --http1.1 --http2; do
	load "$version" https://shop.example.com/ &
	loads+=($!)
	load "$version" 'https://shop.example.com/slow?for=10ms&n=[1-600]' &
	loads+=($!)
	load "$version" --data order --rate 50/s 'https://shop.example.com/mirror?n=[1-150]' &
	loads+=($!)
	load "$version" 'https://shop.example.com/slow?for=2s&n=[1-2]' &
	loads+=($!)
done
started+=("${loads[@]}")

follow 1-give-each-service-a-route
create --name new --label mesh.http.host=new.example.com meshd/sample:latest
check "the list says who has the ports" within lists 'new.example.com.*service traefik has the ports'
check "renew fails while Traefik has the ports" not meshctl http renew shop.example.com
follow 2-import-the-certificates
await 2-import-the-certificates-2
check "the imported certificate is ready" within lists 'shop.example.com.*ready'
[ "$mode" = host ] || check "only Traefik has ordered" test "$(grep -c 'Added order' "$work/pebble.log")" -eq 1
follow 3-switch-the-traffic
check "meshd serves the host" within served_by ''
check "with Traefik's certificate" test "$(serial shop.example.com)" = "$original"
check "the other host gets its certificate" within get https://new.example.com/
follow 3-switch-the-traffic-2
check "the way back works" within served_by traefik
follow 3-switch-the-traffic
check "meshd serves the host again" within served_by ''
check "Traefik was not restarted" test "$(docker service ps -q traefik | wc -l)" -eq 1
check "also slow requests" get 'https://shop.example.com/slow?for=1s'
follow 4-stop-traefik
check "Traefik has exited" within stopped
page=docs/certificates.md
follow when-an-order-fails
check "the imported certificate is renewed" within differs shop.example.com "$original"

touch "$work/end"
wait "${loads[@]}"
started=("${started[0]}")
sort "$work"/load-* | tee "$work/requests" | uniq -c
check "Traefik served requests" grep -q '^0 200 by:traefik$' "$work/requests"
check "meshd served requests" grep -q '^0 200 by:$' "$work/requests"
check "no request was lost" not grep -v '^0 200 ' "$work/requests"
docker service update --detach --no-resolve-image --label-rm mesh.lb.weight --replicas 1 traefik >/dev/null
check "Traefik can take the ports again" within served_by traefik
exit "$failed"
