#!/usr/bin/env bash
# Runs each project of testdata with Docker Compose on the engine of node1 and then with meshctl, and compares what its containers see and which ports are open.
#
#	compare.sh DOCKER-COMPOSE
set -euo pipefail
compose=$(realpath "${1:?usage: compare.sh DOCKER-COMPOSE}")
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
. test/suites/hosts/checks.sh
here=$PWD/test/suites/compose
work=$PWD/build/compose$$
export MESHD_LAB=compose$$ PATH=$PWD/bin:$PWD/build/engine:$PATH DOCKER_CONFIG=$work/docker FROM_SHELL=shell
export DOCKER_HOST=unix:///run/meshd/$MESHD_LAB/node1/meshd.sock
unset DOCKER_CONTEXT

tear_down() {
	meshctl lab down >/dev/null 2>&1 || true
	rm -rf "$work"
}

outside() { nsenter --net="/run/netns/$MESHD_LAB-client" "$@"; }
with_compose() { DOCKER_HOST=unix:///run/meshd/$MESHD_LAB/node1/docker.sock outside "$compose" "$@"; }
with_meshctl() { outside meshctl compose "$@"; }

# A node removes unused networks from its engine with a delay, and Compose would take one with the right name for its own.
no_networks() { ! docker --host "unix:///run/meshd/$MESHD_LAB/node1/docker.sock" network ls --format '{{.Name}}' | grep _; }

# open_ports prints from where each port of node1 can be called.
open_ports() {
	local port get=(curl --silent --output /dev/null --noproxy '*' --max-time 3)
	for port in {8081..8086}; do
		if outside "${get[@]}" "http://$node:$port"; then echo "$port is open from outside"; fi
		if meshctl lab exec node1 -- "${get[@]}" "http://127.0.0.1:$port"; then echo "$port is open on loopback"; fi
	done
}

# observe CLIENT brings the project up, and writes its state to a file beside its directory.
observe() {
	local service
	"with_$1" up --detach --wait || return
	{
		for service in $("with_$1" ps --services | sort); do
			echo "service $service"
			"with_$1" exec -T "$service" sh -c "$(cat "$here/inside.sh")" </dev/null || return
		done
		open_ports
	} >"$PWD.$1"
	grep -q '^argument' "$PWD.$1"
}

trap tear_down EXIT
mkdir -p "$work"
test/tools/unpack.sh "$work/image" busybox-static
cd "$work"
for name in $(image/bin/busybox --list); do [ "$name" = busybox ] || ln -s busybox "image/bin/$name"; done
meshctl lab up --nodes 2 --managers 1 --engine-bridge >/dev/null # Compose needs the engine's packet filter for its ports
node=$(meshctl lab ls --format '{{.Address}}' | sed -n 1p)
tar -C image -c . | docker import - busybox >/dev/null
meshctl image push --cluster --from "$DOCKER_HOST" busybox >/dev/null # once a build has used it, Engine 29 reports it as pulled from Docker Hub

cp -r "$here/testdata" projects
# The same files as an editor on Windows saves them: with a byte order mark and CRLF.
cp -r projects/environment projects/windows
find projects/windows -type f -exec sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' {} +
printf '\0\377\n' >projects/mounts/site/binary
touch projects/mounts/site/empty

for project in "$PWD"/projects/*; do
	cd "$project"
	# meshctl comes first, because Compose writes to the project's directory.
	for client in meshctl compose; do
		check "${project##*/}: up with $client" observe "$client"
		check "${project##*/}: down with $client" "with_$client" down --volumes
		check "${project##*/}: its networks have left the engine" within no_networks
	done
	# Compose keeps the CR of Windows in a value of several lines. meshctl reads both forms of a file alike.
	check "${project##*/}: both give the same" diff <(sed '/LINES=/s/\r//' "$project.compose") "$project.meshctl"
done
check "the test finds open ports" grep -x '8081 is open from outside' ../ports.compose
exit "$failed"
