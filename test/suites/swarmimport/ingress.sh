#!/usr/bin/env bash
# Moves a service from a Docker swarm to meshd and back while clients call its published port on all nodes, and fails if a call is lost. The routing
# mesh of Docker Swarm needs IPVS, so "make test-long STEP=migration" runs this in a virtual machine whose kernel has it.
#   ingress.sh [NODES]    by default 3
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PWD/bin:$PATH:/usr/sbin:/sbin
lab=ingress$$
work=$(mktemp -d)
old=unix:///run/meshd/$lab/node1/docker.sock
probes=()

# explain prints what a failure leaves behind only in the virtual machine.
explain() {
	uptime
	meshctl --host "unix:///run/meshd/$lab/node1/meshd.sock" service ps --no-trunc web
	grep -h -e level=WARN -e level=ERROR /run/meshd/$lab/*/meshd.log | tail -n 40
	echo "failures within the Docker swarm, which also lose calls:"
	grep -E 'session failed|--> NodeFailed' /run/meshd/$lab/*/docker.log | cut -c 1-300 | tail -n 40
}

tear_down() {
	[ $? -eq 0 ] || explain || true
	[ ${#probes[@]} -eq 0 ] || kill "${probes[@]}" 2>/dev/null || true
	meshctl lab down --name "$lab" >/dev/null 2>&1
	rm -rf "$work"
}

step() { printf '%s  %s\n' "$(date +%T)" "$*"; }
move() { meshctl --host "unix:///run/meshd/$lab/node1/meshd.sock" import --from "$old" --timeout 10m --yes "$@" >"$work/said" || { cat "$work/said"; exit 1; }; }
answer() { timeout 20 ip netns exec "$lab-client" sample get "http://$1:8080/?text"; }

# leads_to checks whose task answers on a node: those of meshd see the client's own address, those behind Docker's routing mesh do not.
leads_to() {
	case $(answer "$1") in
	*"client 198.18."*) [ "$2" = meshd ] ;;
	*client*) [ "$2" = docker ] ;;
	*) false ;;
	esac
}

# seen_by waits until all nodes lead to the tasks of a swarm. Tasks that are removed still answer for a moment.
seen_by() {
	local node deadline=$((SECONDS + 120))
	for node in "${nodes[@]}"; do
		until leads_to "$node" "$1"; do
			[ $SECONDS -lt $deadline ] || { echo "$node does not lead to the tasks of $1"; exit 1; }
			sleep 1
		done
	done
}

trap tear_down EXIT
modprobe -a ip_vs xt_ipvs
meshctl lab up --name "$lab" --nodes "${1:-3}" --managers 1 --beside-swarm --engine-bridge 2>/dev/null
meshctl lab load --name "$lab" build/sample.tar 2>/dev/null
read -r -d '' -a nodes <<<"$(meshctl lab ls --name "$lab" --format '{{.Address}}')" || true # the virtual machine has no /dev/fd
step "both swarms run"
docker -H "$old" service create -d -q --no-resolve-image --name web --replicas 2 --publish 8080:8080 meshd/sample:latest >/dev/null
until [ "$(docker -H "$old" service ls --format '{{.Replicas}}')" = 2/2 ]; do sleep 1; done
for node in "${nodes[@]}"; do until answer "$node" >/dev/null 2>&1; do sleep 1; done; done
seen_by docker
step "the Docker swarm serves"

for node in "${nodes[@]}"; do
	ip netns exec "$lab-client" sample probe -every 20ms -timeout 30s "http://$node:8080/" >"$work/$node" &
	probes+=($!)
done
move
seen_by meshd
step "imported"
move --revert
seen_by docker
step "back"
move
seen_by meshd
step "imported again"
move --finish
step "removed from the Docker swarm"
# On a slow machine, the engine gives up waiting for its own parts after some seconds, and goes on leaving.
until [ "$(docker -H "$old" info --format '{{.Swarm.LocalNodeState}}')" = inactive ]; do
	docker -H "$old" swarm leave --force >/dev/null || sleep 5
done
seen_by meshd
step "the first node has left the Docker swarm"
sleep 5
kill -INT "${probes[@]}"
wait "${probes[@]}" || true
probes=()

cat "$work"/198.* >"$work/all"
lost=$(grep -c ' fail ' "$work/all" || true)
echo "$(grep -c ' ok ' "$work/all") calls answered, $lost lost"
[ "$lost" = 0 ] || { grep ' fail ' "$work/all" | while read -r start _ _ why; do printf '%(%T)T  %s\n' "${start%??????}" "$why"; done | sed -E 's/:[0-9]+->/->/' | sort | uniq -c; exit 1; }
