#!/usr/bin/env bash
# A laptop behind the NAT of a lab's client machine, with Debian's wg-quick, wireguard-go and resolvconf. It has its own /etc and /run.
# The script prints a PID for "nsenter -t PID -n -m -p", and ends the laptop with all its processes when its input ends.
#
#	laptop.sh LAB NUMBER
set -euo pipefail
router=$1-client home=192.168.$((70 + $2))
if [ $# -eq 2 ]; then
	exec unshare --net --mount --pid --fork --kill-child "$0" "$@" inside
fi
tools=$(realpath "$(dirname "$0")/../../build/wireguard")
read -r pid _ </proc/self/stat # as the caller knows it
mount -t proc proc /proc

ip link set lo up
ip link add eth0 type veth peer "home$2" netns "$router"
ip address add "$home.2/24" dev eth0
ip link set eth0 up
ip route add default via "$home.1"
ip netns exec "$router" sh -ec "ip address add $home.1/24 dev home$2; ip link set home$2 up; sysctl -qw net.ipv4.ip_forward=1
	iptables -t nat -A POSTROUTING -s $home.2 -j MASQUERADE --random"

mount -t tmpfs tmpfs /run
mkdir /run/etc /run/work
mount -t overlay -o "lowerdir=$tools/etc:/etc,upperdir=/run/etc,workdir=/run/work" overlay /etc
mount -t overlay -o "lowerdir=$tools/usr:/usr" overlay /usr
rm -f /etc/resolv.conf
echo "$pid"
cat >/dev/null
