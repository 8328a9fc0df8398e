#!/usr/bin/env bash
# Tests the network of containers on hosts with common firewalls and uplinks. Each condition has two machines and is checked after it is turned on, after it is reloaded, and
# after a machine has restarted.
#   run.sh [CONDITION...]    some minutes each; by default all except VLANs and bonds
# If this machine's kernel has no VLANs or bonds, they are tested with Debian's kernel 6.12 in a virtual machine, which takes many times as long.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PATH:/usr/sbin:/sbin
lab=hosts$$
machines=test/suites/hosts/machines.sh uplink=/etc/uplink.sh # the scripts that start and connect machines
network=$lab clients=$lab                             # namespaces
pause=${MESHD_TEST_SLOWNESS:-1}                       # seconds between two attempts; set in virtual machines

# The conditions: the command that each machine runs at every boot, and the one that reloads the condition.
declare -A on reload
on[plain]=true
on[ufw]='ufw --force enable'
reload[ufw]='ufw reload'
on[firewalld]='sed -i s/^NftablesTableOwner=yes/NftablesTableOwner=no/ /etc/firewalld/firewalld.conf; systemctl start firewalld' # as setup and doctor advise
reload[firewalld]='firewall-cmd -q --reload'
on[nftables]="printf 'table inet own\ndelete table inet own\ntable inet own {\n chain i { type filter hook input priority 0; policy drop\n ct state established,related accept\n iif lo accept\n icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept\n }\n chain f { type filter hook forward priority 0; policy drop\n }\n}\n' >/etc/own.nft; nft -f /etc/own.nft"
reload[nftables]='nft -f /etc/own.nft'
on[iptables-legacy]="for t in iptables-legacy ip6tables-legacy; do \$t -F INPUT; \$t -A INPUT -i lo -j ACCEPT; \$t -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT; \$t -P INPUT DROP; \$t -P FORWARD DROP; done; ip6tables-legacy -A INPUT -p ipv6-icmp -j ACCEPT"
reload[iptables-legacy]='iptables-legacy-save >/tmp/rules; iptables-legacy-restore </tmp/rules'
firewalls="ufw firewalld nftables iptables-legacy"
on[userns-remap]=true # an option of the engine, which set_up sets
reload[userns-remap]='systemctl restart docker'
on[dnsmasq]='systemctl start dnsmasq'
reload[dnsmasq]='systemctl restart dnsmasq'
on[floating-address]='ip addr replace 203.0.113.$(cat /etc/hostname | tr -d m)/32 dev lo; ip route replace local 198.51.100.$(cat /etc/hostname | tr -d m)/32 dev lo'
on[ipsec]='n=$(tr -d m </etc/hostname); ip xfrm policy update src 10.91.0.$n dst 192.0.2.1 dir out action block; ip xfrm policy update src fd91::$n dst 2001:db8::1 dir out action block'
reload[ipsec]='ip xfrm policy flush; /etc/condition'
# These conditions hold before the swarm is created, since it chooses its subnets and ports then.
on[cloud-subnet]='for s in 0 1; do ip addr replace 10.0.$s.$(tr -d m </etc/hostname)/24 dev host0; done'
on[wide-routes]='for r in 10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 100.64.0.0/10 0.0.0.0/1 128.0.0.0/1; do ip route replace $r via 10.91.0.254; done'
on[nat]=true
on[wireguard-port]='ip link add vpn0 type vxlan id 9 dstport 51820; ip link set vpn0 up'
on[floating-advertised]='n=$(tr -d m </etc/hostname); ip addr replace 203.0.113.$n/32 dev lo; ip route replace 203.0.113.$((3 - n)) via 10.91.0.$((3 - n))'
on[vpn-link]=true on[vpn-clients]=true # see vpn.sh
early="cloud-subnet wide-routes nat wireguard-port floating-advertised vpn-link"
# These conditions are kinds of uplinks, which uplink.sh configures.
on[vlan]=true
reload[vlan]='ip link delete host0; "$uplink" machine vlan "$i"'
for condition in bond-active-backup bond-802.3ad bond-balance-alb two-uplinks; do on[$condition]=true; done
declare -A fails=([bond-active-backup]=0 [bond-802.3ad]=0 [bond-balance-alb]=0 [two-uplinks]=1) # the link that is disconnected
client4=(10.91.0.254 192.0.2.254 192.0.2.254) client6=(fd91::254 2001:db8::254 2001:db8::254) # by the link that leads to them
order="plain $firewalls userns-remap dnsmasq floating-address ipsec two-uplinks vpn-clients $early"
named="vlan bond-active-backup bond-802.3ad bond-balance-alb"

m() { "$machines" sh "$lab" "$@"; }
client() { ip netns exec "$clients" "$@"; }
. test/suites/hosts/vpn.sh

# task prints the main process of the service's task on a machine.
task() { m "$1" sh -c 'docker inspect --format "{{.State.Pid}}" $(docker ps -q --filter label=com.docker.swarm.service.name=web)' 2>/dev/null | head -n 1; }

# inside runs the sample program in a task. It uses nsenter because docker exec takes many times as long.
inside() { m "$1" nsenter --all --target "$2" /bin/sample "${@:3}"; }

# quiet runs a command and prints its output only if it fails.
quiet() {
	local said
	said=$("$@" 2>&1) || { echo "run.sh: $said" >&2; return 1; }
}

# install_meshd installs the package on a machine. Nodes of a lab already have meshd.
install_meshd() {
	local root=build/hosts/$lab/$1/root
	[ -d "$root" ] || return 0
	cp build/hosts/packages/*.deb "$root/meshd.deb"
	quiet m "$1" dpkg -i /meshd.deb
}

# turn_on makes both machines run the command of a condition, now and at each boot.
turn_on() {
	local i
	[ "${on[$1]}" != true ] || return 0
	for i in 1 2; do
		printf '#!/bin/sh\n%s\n' "${on[$1]}" >"build/hosts/$lab/$i/root/etc/condition"
		chmod +x "build/hosts/$lab/$i/root/etc/condition"
		m "$i" /etc/condition >/dev/null 2>&1
	done
}

# admit_port checks that the firewalls block the published port, and opens it with the command that a deploy prints.
admit_port() {
	local i command
	m 1 meshctl service update -d --publish-rm 8080 web >/dev/null
	command=$(m 1 meshctl service update -d --publish-add 8080:8080 web 2>&1 | sed -n 's/.* the firewall of m1, m2 .* as root: //p')
	[ -n "$command" ] || { echo "the deploy names no command"; return 1; }
	for i in 1 2; do
		! connects "10.91.0.$i" 8080 2>/dev/null || { echo "m$i: the port is open without a rule"; return 1; }
		m "$i" sh -ec "$command" || return
		echo "$command" >>"build/hosts/$lab/$i/root/etc/condition"
	done
	[ "$1" != nftables ] || reload[nftables]+="; $command"
}

is_early() { [[ " $early " == *" $1 "* ]]; }

# translate makes the router translate 203.0.113.I to the address of machine I and back, but not for that machine itself.
translate() {
	local i
	client sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.br0.send_redirects=0
	client nft 'add table ip cloud; add chain ip cloud in { type filter hook prerouting priority raw; }; add chain ip cloud out { type filter hook postrouting priority 0; }'
	for i in 1 2; do
		client nft "add rule ip cloud in ip daddr 203.0.113.$i ip saddr != 10.91.0.$i ip daddr set 10.91.0.$i"
		client nft "add rule ip cloud out ip saddr 10.91.0.$i ip saddr set 203.0.113.$i"
	done
}

# set_up starts two machines with meshd, creates a cluster, and starts a service with a task on both.
set_up() {
	"$machines" up "$lab" 2 "$1"
	local i token public=10.91.0 options=() blocks=() # those of the manual that create and join the cluster
	for i in 1 2; do
		install_meshd "$i"
		[ "$1" != userns-remap ] || m "$i" sh -c 'echo "{\"live-restore\": true, \"userns-remap\": \"default\"}" >/etc/docker/daemon.json; systemctl restart docker'
		m "$i" docker load -q >/dev/null <build/sample.tar
	done
	if is_early "$1"; then turn_on "$1"; fi
	case $1 in
	cloud-subnet) client ip addr add 10.0.101.5/32 dev lo; blocks=(docs/cloud.md#a-private-network docs/cloud.md#a-private-network-2) ;;
	nat) translate; blocks=(docs/cloud.md#create-the-cluster docs/cloud.md#create-the-cluster-2) ;;
	floating-advertised) public=203.0.113 options=(--opt encrypted) ;;
	vpn-link) start_vpn "$1"; blocks=(docs/cloud.md#a-cluster-over-the-tailnet docs/cloud.md#a-cluster-over-the-tailnet-2) ;;
	wireguard-port) options=(--opt encrypted) ;;
	esac
	local init="meshctl swarm init --advertise-addr $public.1" join="meshctl swarm join --advertise-addr $public.2 --token \$TOKEN $public.1:2377"
	if [ ${#blocks[@]} -gt 0 ]; then
		init=$(test/suites/docs/block.sh "${blocks[0]}")
		join=$(test/suites/docs/block.sh "${blocks[1]}")
	fi
	quiet m 1 bash -ec "$init"
	token=$(m 1 meshctl swarm join-token -q worker)
	quiet m 2 env "TOKEN=$token" bash -ec "$join"
	m 1 meshctl network create -d overlay --ipv6 "${options[@]}" front >/dev/null
	echo sesame | m 1 meshctl secret create key - >/dev/null
	m 1 meshctl service create -d --no-resolve-image --secret source=key,mode=0400 --name web --network front --mode global -p 8080:8080 meshd/sample:latest >/dev/null
	if [ "$1" = vpn-clients ]; then # the devices appear after the services
		m 1 meshctl service create -d --no-resolve-image --name admin --label mesh.publish=tailscale0 -p 8081:8080 meshd/sample:latest >/dev/null
		start_vpn "$1"
	fi
	client bin/sample serve >/dev/null 2>&1 &
	outside=$!
}

tear_down() {
	[ -z "${outside:-}" ] || kill "$outside" 2>/dev/null || true
	outside=
	stop_vpn
	"$machines" down "$lab"
}

# try repeats a check until it succeeds, for at most 30 seconds, and adds a failure otherwise.
try() {
	local what=$1 said
	shift
	for _ in $(seq 15); do
		if said=$("$@" 2>&1); then return 0; fi
		sleep "$pause"
	done
	failures+="  $what: $(tail -n 1 <<<"$said")"$'\n'
}

sees_client() { [ "$(client bin/sample get -field client "http://$1:8080/")" = "$2" ]; }
connects() { client timeout "$((2 * pause))" bash -c ">/dev/tcp/$1/$2"; }
for_nodes_only() { m $((3 - $1)) timeout 5 bash -c ">/dev/tcp/10.91.0.$1/$2" && ! connects "10.91.0.$1" "$2"; }
each_address() { # calls both tasks by IPv4 and IPv6
	local a found
	found=$(inside "$1" "$2" lookup tasks.web)
	[ "$(wc -l <<<"$found")" -eq 4 ] || { echo "tasks.web has $(tr '\n' ' ' <<<"$found")"; return 1; }
	for a in $found; do
		[[ $a != *:* ]] || a="[$a]"
		inside "$1" "$2" get "http://$a:8080/" >/dev/null || return
	done
}

# shares_image builds an image on the first machine, and runs it on both.
shares_image() {
	m 1 sh -ec 'cd "$(mktemp -d)"
		pwd >stamp
		printf "FROM meshd/sample\nCOPY stamp /\n" >Dockerfile
		echo "services: {app: {build: ., deploy: {mode: global, update_config: {monitor: 1s}}}}" >compose.yaml
		meshctl stack deploy --build --quiet --timeout 2m -c compose.yaml built
		meshctl service ls | grep "built_app .* 2/2"
		meshctl stack rm built'
}

# check sets failures to the checks that failed on the two machines.
check() {
	failures=
	local i c a link
	for i in 1 2; do
		for _ in $(seq 60); do c=$(task "$i") && [ -n "$c" ] && break; sleep "$pause"; done
		[ -n "$c" ] || { failures+="  m$i: no task runs"$'\n'; continue; }
		try "m$i: name by IPv4" inside "$i" "$c" lookup -type A web
		try "m$i: name by IPv6" inside "$i" "$c" lookup -type AAAA web
		try "m$i: name over TCP" inside "$i" "$c" lookup -tcp web
		try "m$i: secret" inside "$i" "$c" show /run/secrets/key
		if [[ " $firewalls " == *" $1 "* ]]; then
			try "m$i: gossip port open for nodes only" for_nodes_only "$i" 7946
			try "m$i: control port open for nodes only" for_nodes_only "$i" 2377
		fi
		try "m$i: virtual address" inside "$i" "$c" get http://web:8080/
		try "m$i: containers of both nodes" each_address "$i" "$c"
		for link in $links; do
			try "m$i: egress by IPv4" inside "$i" "$c" get "http://${client4[$link]}:8080/"
			try "m$i: egress by IPv6" inside "$i" "$c" get "http://[${client6[$link]}]:8080/"
			try "m$i: published port at 10.91.$link.$i" sees_client "10.91.$link.$i" "${client4[$link]}"
			try "m$i: published port at fd91:$link::$i" sees_client "[fd91:$link::$i]" "${client6[$link]}"
		done
		[ "$1" != cloud-subnet ] || try "m$i: another subnet of the cloud" inside "$i" "$c" get http://10.0.101.5:8080/
		[ "$1" != vpn-clients ] || check_vpn_clients "$i"
		if [ "$1" = floating-address ]; then
			for a in "203.0.113.$i" "198.51.100.$i"; do
				client ip route replace "$a" via "10.91.0.$i"
				try "m$i: published port at $a" sees_client "$a" 10.91.0.254
			done
		fi
	done
}

verdict() {
	if [ -z "$failures" ]; then printf ' works |'; return; fi
	printf ' fails |'
	printf '%s, %s:\n%s' "$1" "$2" "$failures" >&2
	failed=1
}

# cables disconnects or connects a link of each machine.
cables() {
	local i
	for i in 1 2; do ip -n "$network" link set "m$i-${fails[$1]}" "$2"; done
}

# row tests one condition and prints its row.
row() {
	local i links=0
	[ "$1" != two-uplinks ] || links="0 1 2"
	set_up "$1"
	printf '| %s |' "$1"
	is_early "$1" || turn_on "$1"
	[[ " $firewalls " != *" $1 "* ]] || admit_port "$1" >&2 || { echo "$1: a published port does not obey the firewall" >&2; failed=1; }
	check "$1"
	quiet shares_image || failures+="  an image without a registry"$'\n'
	verdict "$1" "turned on"
	if [ -n "${reload[$1]:-}" ]; then
		for i in 1 2; do m "$i" env "i=$i" "uplink=$uplink" sh -c "${reload[$1]}" >/dev/null 2>&1; done
		check "$1"; verdict "$1" reloaded
	elif [[ $1 == vpn-* ]]; then
		start_vpn "$1"
		check "$1"; verdict "$1" "with new devices"
	elif [ -n "${fails[$1]:-}" ]; then
		cables "$1" down
		links=${links/1 /} check "$1"; verdict "$1" "a link failed"
		cables "$1" up
	else
		printf ' |'
	fi
	"$machines" reboot "$lab" 2
	start_vpn "$1"
	check "$1"; verdict "$1" "after a restart"
	echo
	tear_down
}

# kernel_has reports whether this kernel has the links that a condition needs.
kernel_has() {
	case $1 in
	vlan) unshare --net sh -c 'ip link add dummy0 type dummy && ip link add link dummy0 name vlan9 type vlan id 9' 2>/dev/null ;;
	bond-*) unshare --net ip link add bond0 type bond 2>/dev/null ;;
	esac
}

[ "$(id -u)" -eq 0 ] || { echo "run.sh: machines need root" >&2; exit 1; }
if [ "$pause" -eq 1 ]; then
	"$machines" base
	DIST=build/hosts/packages quiet cmd/packaging/build.sh "$(go env GOHOSTARCH)"
else
	machines=test/suites/hosts/lab.sh uplink=$PWD/test/suites/hosts/uplink.sh network=$lab-hub clients=$lab-client
fi
trap tear_down EXIT
failed=0
printf '| host | turned on | reloaded | after a restart of the machine |\n| --- | --- | --- | --- |\n'
for condition in ${*:-$order}; do
	[ -n "${on[$condition]:-}" ] || { echo "run.sh: unknown condition \"$condition\": use $order $named" >&2; exit 1; }
	if kernel_has "$condition"; then
		row "$condition"
	elif [ "$pause" -gt 1 ]; then
		echo "run.sh: the kernel of the virtual machine does not support $condition, either" >&2
		failed=1
	else
		test/programs/vm/setup.sh
		go build -o bin/vm ./test/programs/vm
		bin/vm -processors 1 -memory 2560 -timeout 1h "$0" "$condition" | sed -u 1,2d || failed=1
	fi
done
exit $failed
