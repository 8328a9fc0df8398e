#!/bin/sh
# Connects a machine of machines.sh to the network. Each kind of uplink is configured at both ends:
#   uplink.sh machine KIND I    runs in machine I at each boot; the links are host0, host1 and host2, and host0 has the address
#   uplink.sh network KIND I    runs in the network's namespace after machine I has started; the other ends are mI-0, mI-1 and mI-2
set -eu
end=$1 kind=$2 i=$3
subnet=10.91.0
[ "$kind" != manual ] || subnet=10.0.0

# two_uplinks connects a machine to two routers and prefers the first. Answers leave through the router that belongs to their source address.
two_uplinks() {
	for n in 1 2; do
		for version in 4 6; do
			echo 1 >"/proc/sys/net/ipv$version/conf/host$n/ignore_routes_with_linkdown"
		done
		ip link set "host$n" up
		ip addr replace "10.91.$n.$i/24" dev "host$n"
		ip addr replace "fd91:$n::$i/64" dev "host$n" nodad
		for table in main "10$n"; do
			ip route replace default via "10.91.$n.254" metric "$n" table "$table"
			ip -6 route replace default via "fd91:$n::254" metric "$n" table "$table"
		done
		ip rule add from "10.91.$n.$i" lookup "10$n"
		ip -6 rule add from "fd91:$n::$i" lookup "10$n"
	done
}

machine() {
	case $kind in
	vlan)
		if ! ip link show port0 >/dev/null 2>&1; then
			ip link set host0 name port0
			ip link set port0 up
		fi
		ip link add link port0 name host0 type vlan id 9
		;;
	bond-*)
		ip link set host0 name port0
		ip link set host1 name port1
		ip link add host0 type bond mode "${kind#bond-}" miimon 100
		ip link set port0 master host0
		ip link set port1 master host0
		;;
	esac
	ip link set host0 up
	ip addr replace "$subnet.$i/24" dev host0
	ip addr replace "fd91::$i/64" dev host0 nodad
	if [ "$kind" = two-uplinks ]; then
		two_uplinks
	else
		ip route replace default via $subnet.254
		ip -6 route replace default via fd91::254
	fi
}

# plug connects the end of a link to a bridge.
plug() {
	ip link set "$1" master "$2"
	ip link set "$1" up
}

# router connects the machine's second or third link to a router, behind which clients have the addresses 192.0.2.254 and 2001:db8::254.
router() {
	if ! ip link show "br$1" >/dev/null 2>&1; then
		ip addr replace 192.0.2.254/32 dev lo
		ip addr replace 2001:db8::254/128 dev lo
		ip link add name "br$1" type bridge
		ip link set "br$1" up
		ip addr add "10.91.$1.254/24" dev "br$1"
		ip addr add "fd91:$1::254/64" dev "br$1" nodad
		ip route replace "10.91.$1.0/24" dev "br$1" src 192.0.2.254
		ip -6 route replace "fd91:$1::/64" dev "br$1" metric 256 src 2001:db8::254
	fi
	plug "m$i-$1" "br$1"
}

network() {
	case $kind in
	vlan)
		ip link set br0 type bridge vlan_filtering 1 vlan_default_pvid 9
		plug "m$i-0" br0
		bridge vlan add dev "m$i-0" vid 9 # tagged
		;;
	bond-active-backup | bond-balance-alb)
		plug "m$i-0" br0
		plug "m$i-1" br0
		;;
	bond-*) # the switch needs a bond, too
		ip link delete "m$i" 2>/dev/null || true # from the machine's last run
		ip link add "m$i" type bond mode "${kind#bond-}" miimon 100
		ip link set "m$i-0" master "m$i"
		ip link set "m$i-1" master "m$i"
		plug "m$i" br0
		;;
	two-uplinks)
		plug "m$i-0" br0
		router 1
		router 2
		;;
	*) plug "m$i-0" br0 ;;
	esac
}

case $end in
machine) machine ;;
network) network ;;
esac
