#!/usr/bin/env bash
# Runs the commands of README.md and docs in one lab of three nodes, block by block. test/hosts runs those that need whole machines; run_test.go names the rest.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. test/hosts/checks.sh
lab=docs$$
work=$(mktemp -d)
export PATH=$PWD/bin:$PATH DOCKER_HOST=unix:///run/meshd/$lab/node1/meshd.sock

tear_down() {
	meshctl lab down --name "$lab" >/dev/null 2>&1 || true
	rm -rf "$work"
}

# follow runs a block. sed commands choose lines, and fill in values that only this block has. Without a short monitor time, the client watches each new service for
# five seconds.
follow() {
	commands "$1" "${2:-}" | sed "
		s/meshctl lab/& --name $lab/g; s/lab-client/$lab-client/; s|/run/meshd/|&$lab/node1/|
		s/docker service create/& --quiet --no-resolve-image/; /-job/!s/docker service create/& --update-monitor 1ms/; s/IMAGE/meshd\/sample:latest/; s|registry.example/[a-z]*|meshd/sample:latest sample serve|" >"$work/commands"
	local from=$SECONDS
	check "$1" bash -euxo pipefail "$work/commands"
	[ $((SECONDS - from)) -lt 5 ] || echo "      $((SECONDS - from)) s"
}

[ "$(id -u)" -eq 0 ] || { echo "lab.sh: a lab needs root" >&2; exit 1; }
trap tear_down EXIT
tour=README.md#five-minutes-with-a-cluster-on-your-laptop
# A task runs before all nodes know it, which a reader is too slow to notice.
export -f within
follow "$tour" '/^meshctl lab down/d; s/^for node in/within meshctl net check; &/'

docker service scale --detach web=2 >/dev/null # for speed
docker service create --quiet --no-resolve-image --update-monitor 1ms --name db --network front --env PORT=5432 meshd/sample:latest >/dev/null
follow docs/observing.md#packets 's/^meshctl net check/within &/; s/.*--follow$/timeout 2 & || [ $? -eq 124 ]/'
follow docs/observing.md#metrics
# TestNetworkCanBeSeen runs this stack with a real Prometheus.
GRAFANA_IMAGE=meshd/sample:latest PROMETHEUS_IMAGE=meshd/sample:latest follow docs/observing.md#prometheus-and-grafana 's/docker stack deploy/& --resolve-image never/'
docker stack rm monitoring >/dev/null
# The sample image has no shell. Scaling down has removed slot 2 if it shared a node with slot 1.
second=$(docker service ps --filter desired-state=running --format '{{.Name}}' web | sort | tail -n 1)
follow docs/operations.md#commands-in-tasks "s/web[.]2/$second/; s/ sh  .*/ sample true/; s|.* -it .*|script -qec '&' /dev/null|"

# The dashboard goes on until somebody stops it.
echo "correct horse battery" >"$work/password"
dashboard="/ssh:/d; s|meshctl dashboard|& --dir $work/dashboard|; s|user add|& --password-file $work/password|; s/:8443/:0/; /user/!s/^[^#]*/timeout 2 & || [ \$? -eq 124 ] /"
follow docs/dashboard.md#the-dashboard "$dashboard"
follow docs/dashboard.md#for-a-team "$dashboard"
follow docs/dashboard.md#for-a-team-2 "$dashboard; s/:8081/:0/"

# An object store in the lab, and a public key.
mkdir "$work"/{backups,objects,objects/bucket,side}
ssh-keygen -q -t ed25519 -N "" -f "$work/key"
address=$(ip -n "$lab-client" -br -4 address show dev eth0 | awk '{sub("/.*", "", $3); print $3}')
ip netns exec "$lab-client" build/s3/versitygw --access docs --secret docs --port "$address:7070" posix --sidecar "$work/side" "$work/objects" >/dev/null 2>&1 &
disown # it ends with the lab
within ip netns exec "$lab-client" curl -s "http://$address:7070"
follow docs/operations.md#regular-backups "
	s|[^ ]*key.pub|$work/key.pub|; s|[^ ]*ed25519.pub|$work/key.pub|; s|/mnt/backups|$work/backups|; s/=\.\.\./=docs/g; s|https://s3.example.com|http://$address:7070|
	s|ID |\$(meshctl swarm backups ls --format '{{.ID}}' \| head -n 1) |"
stored() { ls "$work"/backups/*.backup "$work"/objects/bucket/swarm/*.backup; }
check "both backups are there" stored
follow docs/operations.md#backups-in-an-object-store "
	s|[^ ]*ed25519|$work/key|; s/=\.\.\./=docs/g; s|https://s3.example.com|http://$address:7070|; s|^meshctl|nsenter --net=/run/netns/$lab-client &|"

echo word | docker secret create key - >/dev/null
follow docs/operations.md#names-of-nodes 's/<node>/node2/; s/\.\.\.$/IMAGE/'
follow docs/install.md#completion "s|/etc/bash_completion.d|$work|"
follow docs/services.md#when-a-node-goes-down
docker swarm update --dispatcher-heartbeat 1s >/dev/null
follow docs/services.md#scheduled-jobs
follow docs/http.md#from-a-domain-to-https
follow docs/http.md#from-a-domain-to-https-2
follow docs/http.md#requests
within meshctl http root
follow docs/certificates.md#private-names "s|root.pem|$work/&|"
follow docs/certificates.md#replacing-the-root "s|root.pem|$work/&|"
follow docs/certificates.md#wildcards
follow docs/traefik.md#labels-for-traefik
follow docs/certificates.md#other-dns-providers
follow docs/certificates.md#external-account-binding "s|https://ca.example.com/directory|internal|"
follow docs/api.md#in-containers
[[ $(docker network create --help) == *--ipv4* ]] || before28='s/--ipv4=/--opt com.docker.network.enable_ipv4=/'
follow docs/networks.md#ipv6 "s/ front/ front6/; ${before28:-}"
# Not every kernel has macvlan.
local='s/macvlan/bridge/; s/-o parent=[^ ]*//'
for node in node2 node3; do DOCKER_HOST=${DOCKER_HOST/node1/$node} follow docs/networks.md#networks-of-the-engine "/config-only/!d; $local"; done
follow docs/networks.md#networks-of-the-engine "$local"
docker network create --driver overlay --attachable own >/dev/null
docker run --detach --name own --network own meshd/sample:latest >/dev/null
follow docs/networks.md#containers-started-by-hand 's/CONTAINER/own/'

# The table of docs/troubleshooting.md has commands, too. Nodes may still be applying the changes of one when the next begins.
grep -o '`\(docker\|meshctl\) [^`]*`' docs/troubleshooting.md | tr -d '`' | grep -v -e login -e setup | sort -u |
	sed 's/TASK/web.1/; s/SERVICE:PORT/db:5432/; s/SERVICE/web/; s/CONTAINER/web.1/; s/^meshctl net check/within &/' >"$work/commands"
while read -r command; do check "$command" bash -c "$command" </dev/null; done <"$work/commands"

# stack_of writes the first stack of a guide, with the sample image.
stack_of() {
	awk '/^```yaml/ {on = 1; next} /^```/ && on {exit} on' "$1" |
		sed 's|image: .*|image: meshd/sample:latest|; s/test: .*/test: [CMD, sample, "true"]/; s/monitor: .*/monitor: 1ms/' >"$work/stack.yaml"
}

stack_of docs/deploying.md # TestVoting deploys from a real registry
follow docs/deploying.md#deploy-a-stack "/login/d; s|stack.yaml shop|$work/stack.yaml ci|"
follow docs/deploying.md#deploy-one-image 's|registry.example.*|meshd/sample:latest ci_web|'
docker stack rm ci >/dev/null

stack_of docs/databases.md # test/apps runs the real PostgreSQL
follow docs/databases.md#deploy-it "s|stack.yaml|$work/&|; s/--detach=false/--resolve-image never/"
has_data() { meshctl volume ls --all-nodes | grep 'shop_pgdata.*shop_db'; }
check "the volume is recorded" within has_data
home=$(has_data | awk '{print $2}')
follow docs/databases.md#when-the-node-is-not-available "s/node3/$home/"
evicted() { [ -z "$(docker service ps --quiet --filter desired-state=running --filter "node=$home" shop_db)" ]; }
check "the task leaves the drained node" within evicted
follow docs/databases.md#when-the-node-is-not-available-2 's/$/ --yes/'
follow docs/fencing.md#at-most-one-copy "s/update/& --detach/"
follow docs/databases.md#caches
follow docs/databases.md#swarms-of-earlier-versions

follow "$tour" '/^meshctl lab down/!d'
exit "$failed"
