#!/usr/bin/env bash
# Runs the demo on this machine if that is possible, and otherwise in a container.
#
#	start.sh [down]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. test/demo/machine.sh
image=meshd-lab

has_engine() { docker info >/dev/null 2>&1; }

# obstacle prints why the lab cannot run on this machine itself, or nothing.
obstacle() {
	if [ "$(uname -s)" != Linux ]; then
		echo "this is not Linux"
	elif [ "$(id -u)" -ne 0 ]; then
		echo "you are not root"
	elif ! privileged; then
		echo "root may not create namespaces here, as in a container without --privileged"
	elif ! command -v go >/dev/null; then
		echo "Go is missing (https://go.dev/doc/install)"
	elif [ ! -e /etc/debian_version ] && [ ! -e build/guestbook/bases.tar ]; then
		echo "this is neither Debian nor Ubuntu"
	fi
}

has_container() { docker container inspect "$container" >/dev/null 2>&1; }

remove_container() { ! has_container || docker rm --force --volumes "$container" >/dev/null; }

# confirm_replacement asks before a lab is deleted. Without a terminal, it only says so.
confirm_replacement() {
	local answer
	echo "$1 exists. The demo replaces it, and deletes all that you have deployed or copied there."
	[ -t 0 ] || return 0
	read -r -p "Continue? [y/N] " answer
	[[ $answer == [yY]* ]] || exit 1
}

in_container() {
	local ports=$app_port-$spare_port terminal=
	echo "The lab cannot run on this machine itself, because $1."
	echo "It runs in one privileged container instead, $container. Its image takes some minutes the first time. Nothing is installed here."
	! has_container || confirm_replacement "The container $container"
	docker build --file test/demo/Dockerfile --force-rm --tag "$image" .
	remove_container
	docker run --detach --name "$container" --privileged --env PORT="$app_port" --publish "127.0.0.1:$ports:$ports" "$image" sleep infinity >/dev/null ||
		{ remove_container; echo "demo: if one of the ports $ports is taken, choose others: make demo PORT=9480" >&2; exit 1; }
	[ ! -t 1 ] || terminal=--tty
	# The entry point has prepared the container when it sleeps.
	docker exec $terminal --env CONTAINER="$container" --env CLEAN_UP="${LAB:+LAB=$LAB }make demo-down" "$container" \
		sh -c 'until pgrep -x sleep -P 1 >/dev/null; do sleep 0.1; done; exec test/demo/demo.sh'
}

down() {
	if has_engine && docker image inspect "$image" >/dev/null 2>&1; then
		remove_container
		docker image rm "$image" >/dev/null 2>&1 || true # another lab may use it
		docker image prune --force --filter "label=$image" >/dev/null
		echo "container $container: removed"
	fi
	[ -z "$(obstacle)" ] || return 0
	[ -x bin/meshctl ] || make build # otherwise a lab can be removed even if the tree no longer compiles
	bin/meshctl lab down --name "${LAB:-lab}"
}

why=$(obstacle)
if [ "${1:-}" = down ]; then
	down
elif [ -z "$why" ]; then
	make -s go-is-there
	[ ! -e "/var/lib/meshd-lab/${LAB:-lab}/lab.json" ] || confirm_replacement "The lab \"${LAB:-lab}\""
	test/demo/prepare.sh
	exec test/demo/demo.sh
elif has_engine; then
	in_container "$why"
else
	echo "demo: the lab cannot run on this machine, because $why. It could run in a container, but no Docker Engine answers: see \"docker info\"" >&2
	exit 1
fi
