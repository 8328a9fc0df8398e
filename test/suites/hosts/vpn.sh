# shellcheck shell=bash disable=SC2154
# The layer-3 VPNs of run.sh, which sources this file. As in Tailscale, their devices are named tailscale0 and have an MTU of 1280, and their routes are in table 52.
# Machine I has 100.64.0.I and fd7a::I in the VPN. Clients have 100.64.0.254 and fd7a::254.
relays=() # processes

# tun_pair creates two TUN devices in the network's namespace, and a process that copies packets between them. That process would end if it
# wrote to a device that is down, so it is stopped until start_vpn is done.
tun_pair() {
	ip netns exec "$network" socat "TUN,tun-name=$1,iff-no-pi,iff-up" "TUN,tun-name=$2,iff-no-pi,iff-up" 2>/dev/null &
	relays+=($!)
	until [ -n "$(ip -n "$network" link show "$2" up 2>/dev/null)" ]; do
		kill -0 "$!"
		sleep 0.05
	done
	kill -STOP "$!"
}

# vpn_end moves a device into machine I, and routes the addresses that end in PEER through it.
vpn_end() {
	local device=$1 i=$2 peer=$3
	ip -n "$network" link set "$device" netns "$("$machines" pid "$lab" "$i")" name tailscale0
	m "$i" sh -ec "ip addr add 100.64.0.$i dev tailscale0; ip addr add fd7a::$i dev tailscale0 nodad; ip link set tailscale0 mtu 1280 up
		for v in -4 -6; do ip \$v rule add priority 5270 lookup 52 2>/dev/null || true; done
		ip route add 100.64.0.$peer dev tailscale0 table 52; ip route add fd7a::$peer dev tailscale0 table 52"
}

stop_vpn() {
	[ ${#relays[@]} -ne 0 ] || return 0
	kill -KILL "${relays[@]}" 2>/dev/null || true
	wait "${relays[@]}" 2>/dev/null || true
	relays=()
}

# start_vpn creates the devices of a condition, or replaces them. It does nothing for conditions without a VPN.
start_vpn() {
	local i
	stop_vpn
	case $1 in
	vpn-link)
		tun_pair end1 end2
		vpn_end end1 1 2
		vpn_end end2 2 1
		;;
	vpn-clients)
		for i in 1 2; do
			tun_pair "end$i" "vpn$i"
			vpn_end "end$i" "$i" 254
			client ip link set "vpn$i" mtu 1280
			client ip addr add 100.64.0.254 peer "100.64.0.$i" dev "vpn$i"
			client ip addr add fd7a::254 peer "fd7a::$i" dev "vpn$i" nodad
		done
		;;
	esac
	[ ${#relays[@]} -eq 0 ] || kill -CONT "${relays[@]}"
}

answers() { client bin/sample get "http://$1/" >/dev/null; }
refuses() { [[ $(answers "$1" 2>&1) == *"connection refused"* ]]; }

# check_vpn_clients checks the published ports of machine I. Port 8081 is published on the VPN only.
check_vpn_clients() {
	try "m$1: published port in the VPN by IPv4" sees_client "100.64.0.$1" 100.64.0.254
	try "m$1: published port in the VPN by IPv6" sees_client "[fd7a::$1]" fd7a::254
	try "m$1: private port in the VPN" answers "100.64.0.$1:8081"
	try "m$1: private port outside of the VPN" refuses "10.91.0.$1:8081"
}
