#!/usr/bin/env bash
# Has the same commands as machines.sh, but uses nodes of "meshctl lab". These have no systemd and start much faster, which matters in a virtual machine with an
# emulated processor. Clients use the network namespace NAME-client. The network is in NAME-hub.
#   lab.sh up NAME N [UPLINK]  start N nodes; uplink.sh lists the kinds of uplinks
#   lab.sh sh NAME I CMD       run a command on node I
#   lab.sh reboot NAME I       cut the power of node I and start it again
#   lab.sh down NAME           stop the nodes and remove their files
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PWD/bin:$PATH:/usr/sbin:/sbin

# lab runs "meshctl lab" and prints its output only if it fails.
lab() {
	local said
	said=$(meshctl lab "$@" 2>&1) || { echo "$said" >&2; return 1; }
}

# connect replaces the link between a node and the lab's network.
connect() {
	local name=$1 i=$2 uplink=$3 hub=$1-hub node=$1-node$2
	ip -n "$node" link set eth0 down
	ip -n "$node" addr flush dev eth0
	ip -n "$node" link set eth0 name host0
	ip -n "$hub" link set "node$i" down
	ip -n "$hub" link set "node$i" name "m$i-0"
	ip -n "$hub" link add "m$i-1" type veth peer name host1 netns "$node"
	ip netns exec "$node" test/suites/hosts/uplink.sh machine "$uplink" "$i"
	ip netns exec "$hub" test/suites/hosts/uplink.sh network "$uplink" "$i"
}

case ${1:?} in
up)
	lab up --name "$2" --nodes "$3" --bare
	ip -n "$2-client" addr add 10.91.0.254/24 dev eth0
	ip -n "$2-client" addr add fd91::254/64 dev eth0 nodad
	echo "${4:-plain}" >"/run/meshd/$2/uplink"
	for i in $(seq "$3"); do connect "$2" "$i" "${4:-plain}"; done
	;;
sh)
	init=$(grep -A 9 "\"name\": \"node$3\"" "/var/lib/meshd-lab/$2/lab.json" | sed -n 's/.*"pid": \([0-9]*\).*/\1/p' | head -n 1)
	DOCKER_HOST=unix:///run/meshd/$2/node$3/meshd.sock nsenter --all --target "$init" --wd="$PWD" -- "${@:4}"
	;;
reboot)
	lab kill --name "$2" "node$3"
	lab start --name "$2" "node$3" &
	until ip -n "$2-node$3" -6 route show default 2>/dev/null | grep -q eth0; do sleep 0.1; done # the link is configured, but the daemons have not started
	connect "$2" "$3" "$(cat "/run/meshd/$2/uplink")"
	wait $!
	;;
down) lab down --name "$2" ;;
*) sed -n '2,8s/^# \?//p' "${BASH_SOURCE[0]}" >&2; exit 2 ;;
esac
