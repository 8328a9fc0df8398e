#!/usr/bin/env bash
# Runs the guides of the manual in one lab of three nodes, each with its script in guides. test/suites/hosts runs the blocks that need whole machines.
#   lab.sh [PAGE...]    the named guides, such as services, or all
#   lab.sh -- COMMAND   a command in the reader's place, such as bash
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
[ "$(id -u)" -eq 0 ] || { echo "lab.sh: a lab needs root" >&2; exit 1; }
# In a mount namespace, the paths that the manual names can lead to the lab.
[ "${MESHD_LAB:-}" = "docs$$" ] || MESHD_LAB=docs$$ exec unshare --mount test/suites/docs/lab.sh "$@"
work=$(mktemp -d)
. test/suites/hosts/checks.sh
. test/suites/docs/page.sh
. test/suites/docs/internet.sh

as_reader() { "$@"; }
address() { ip -n "$MESHD_LAB-$1" -br -4 address show dev eth0 | awk '{sub("/.*", "", $3); print $3}'; }
set_name_server() { meshctl lab exec "$1" -- sh -c "echo nameserver $(address client) >/etc/resolv.conf"; }

# on NODE COMMAND runs a command with the API of another node.
on() { DOCKER_HOST=unix:///run/meshd/$MESHD_LAB/$1/meshd.sock "${@:2}"; }

# lab is meshctl lab. A node that it starts gets its name server back.
lab() { meshctl lab "$@" && if [ "$1" = start ]; then set_name_server "$2"; fi; }

# clear_cluster removes what a guide has created.
clear_cluster() {
	local kind node
	for kind in service secret config; do docker "$kind" ls -q | xargs -r docker "$kind" rm || return; done
	for node in node{1,2,3}; do on "$node" sh -c 'docker ps -aq | xargs -r docker rm -f && docker volume ls -q | xargs -r docker volume rm' || return; done
	docker network ls --filter scope=swarm --format '{{.Name}}' | sed '/^ingress$/d' | xargs -r docker network rm
}

# in_scratch runs a command on the lab's client machine, in a new home directory, and with the functions and variables of this script.
in_scratch() {
	local home
	home=$(mktemp -d -p "$work")
	ln -s "$repo"/{examples,deploy,build} "$work/.ssh" "$home"
	HOME=$home nsenter --net="/run/netns/$MESHD_LAB-client" --wd="$home" bash -o pipefail -c "$(declare -f; declare -p repo work); failed=0; \"\$@\"" bash "$@"
}

# run_guide runs a script, which follows the page of its name unless it sets page. A command in it that fails outside of a check fails the guide, too.
run_guide() {
	page=docs/$1.md
	set -e
	# shellcheck disable=SC1090 # one of several
	. "$repo/test/suites/docs/guides/$1.sh"
	check "$page: cleared after $SECONDS s" within clear_cluster
	return "$failed"
}

tear_down() {
	stop_internet
	meshctl lab down >/dev/null 2>&1 || true
	umount --lazy /run/meshd /etc/resolv.conf /etc/ssl/certs/ca-certificates.crt || true
	rm -rf "$work" "/run/meshd/$MESHD_LAB"
}

trap tear_down EXIT
unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY SSL_CERT_{FILE,DIR} {CURL,AWS}_CA_BUNDLE DOCKER_CONTEXT DOCKER_CONFIG XDG_CONFIG_HOME
export PATH=$repo/bin:$repo/build/engine:$PATH DOCKER_HOST=unix:///run/meshd/meshd.sock AWS_ACCESS_KEY_ID=manual AWS_SECRET_ACCESS_KEY=manual
mkdir -p "/run/meshd/$MESHD_LAB" /run/netns "$work/.ssh" # other labs remove /run/meshd if it is empty
for folder in /run/meshd /run/netns /mnt; do [[ $repo/ == "$folder"/* ]] || mount -t tmpfs scratch "$folder"; done
mount --bind "$net/roots.pem" /etc/ssl/certs/ca-certificates.crt
ssh-keygen -q -t ed25519 -N "" -f "$work/.ssh/id_ed25519"

page=docs/lab.md
follow start-a-lab
[ "$failed" -eq 0 ] || exit 1
ln -s "$MESHD_LAB/node1/meshd.sock" /run/meshd/meshd.sock
ln -s "$MESHD_LAB-client" /run/netns/lab-client
for node in node{1,2,3}; do set_name_server "$node"; done
echo "nameserver $(address client)" >"$work/resolv.conf"
mount --bind "$work/resolv.conf" /etc/resolv.conf
start_internet "$MESHD_LAB-client" "$(address client)" "$(address node1)" "$(address node2)" "$(address node3)"
meshctl swarm update --acme= >/dev/null # the default, instead of the internal authority of a lab
# A daemon can take five seconds to notice its name server.
for node in node{1,2,3}; do within on "$node" docker pull busybox; done

if [ "${1:-}" = -- ]; then
	in_scratch "${@:2}"
else
	# Refused connections outlive their stack, and "policy suggest" would add those of earlier guides.
	for guide in ${*:-policy $(basename -s .sh test/suites/docs/guides/*.sh | grep -vx policy)}; do
		in_scratch run_guide "$guide" || { echo "FAIL  test/suites/docs/guides/$guide.sh"; failed=1; within clear_cluster; }
	done
fi
follow remove-the-lab
exit "$failed"
