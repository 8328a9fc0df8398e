#!/usr/bin/env bash
# Runs Debian machines with systemd and their own Docker Engines on this machine. They are systemd-nspawn containers with a shared base, connected to one bridge.
# Clients use the network namespace NAME, with the addresses 10.91.0.254 and fd91::254. Machine I has 10.91.0.I and fd91::I.
# Without an UPLINK, the IPv4 addresses are those of the manual, 10.0.0.x.
#   machines.sh base                build the base once (some minutes; build/hosts/base-RELEASE); DEBIAN=12 or 13 selects the release
#   machines.sh up NAME N [UPLINK]  start N machines; uplink.sh lists the kinds of uplinks
#   machines.sh sh NAME I CMD       run a command in machine I
#   machines.sh pid NAME I          print the process ID of the init of machine I
#   machines.sh reboot NAME I       restart machine I and wait until it is up
#   machines.sh restart NAME I      the same, if something else has begun the reboot
#   machines.sh down NAME           stop the machines and remove their files
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PATH:/usr/sbin:/sbin
dir=$PWD/build/hosts
unified=$([ -e /sys/fs/cgroup/cgroup.controllers ] && echo 1 || echo 0)
release=${DEBIAN:-13}
base=$dir/base-$release
packages=docker.io,iptables,procps,ufw,firewalld,dnsmasq,nftables,iproute2,dbus,openssh-server,systemd,systemd-sysv,ca-certificates,sudo,curl
packages+=,python3-apt,python3-docker,python3-jsondiff,python3-yaml # for Ansible
case $release in
12) suite=bookworm ;;
13) suite=trixie packages+=,docker-cli ;;
*) echo "machines.sh: DEBIAN must be 12 or 13" >&2; exit 2 ;;
esac

build_base() {
	test/tools/setup.sh debian hosts >&2
	mkdir -p "$dir"
	[ "$(cat "$base/done" 2>/dev/null)" != "$packages" ] || [ ! -e "$base/root/docker.deb" ] || return 0
	echo "machines.sh: building a Debian $release with its Docker Engine and firewalls (some minutes)" >&2
	rm -rf "$base"
	unshare --mount debootstrap --variant=minbase --include=ca-certificates $suite "$base" >/dev/null
	cp -a /etc/apt/apt.conf.d/. "$base/etc/apt/apt.conf.d/" # for example a proxy
	echo force-unsafe-io >"$base/etc/dpkg/dpkg.cfg.d/unsafe-io"
	cp /etc/resolv.conf "$base/etc/resolv.conf"
	printf '#!/bin/sh\nexit 101\n' >"$base/usr/sbin/policy-rc.d" # packages must not start services during the installation
	chmod +x "$base/usr/sbin/policy-rc.d"
	chroot "$base" sh -c "apt-get -q update && DEBIAN_FRONTEND=noninteractive apt-get -q install -y --no-install-recommends ${packages//,/ } && systemctl disable -q ufw firewalld dnsmasq nftables ssh" </dev/null >"$dir/base.log" 2>&1 ||
		{ tail -n 20 "$dir/base.log" >&2; exit 1; }
	chroot "$base" sh -c 'cd /tmp && apt-get -q download docker.io && mv docker.io_*.deb /root/docker.deb' >>"$dir/base.log" 2>&1 # to install it again
	rm "$base/usr/sbin/policy-rc.d"
	mkdir -p "$base/etc/docker"
	echo '{"live-restore": true}' >"$base/etc/docker/daemon.json"
	echo "$packages" >"$base/done"
}

# unit adds a service that runs a command at each boot of the machine with the given root directory.
unit() {
	cat >"$1/etc/systemd/system/$2.service" <<-UNIT
		[Unit]
		Description=For tests: $2
		$3
		[Service]
		Type=oneshot
		RemainAfterExit=yes
		ExecStart=/bin/sh -c '$4'
	UNIT
	ln -sf "/etc/systemd/system/$2.service" "$1/etc/systemd/system/multi-user.target.wants/"
}

# leader prints the init process of a machine, which is a child of systemd-nspawn.
leader() { pgrep -P "$(cat "$dir/$1/$2/pid")" -x systemd; }

inside() {
	local name=$1 i=$2
	shift 2
	nsenter -t "$(leader "$name" "$i")" -a -- env -i PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root TERM=dumb "$@"
}

is_up() {
	local state
	for _ in $(seq 600); do
		state=$(inside "$1" "$2" systemctl is-system-running 2>/dev/null) || true
		case $state in running | degraded) return 0 ;; esac
		sleep 0.2
	done
	echo "machines.sh: machine $2 has not started: $state" >&2
	return 1
}

prepare() {
	local i=$2 uplink=$3 r=$dir/$1/$2
	mkdir -p "$r"/{upper,work,root,docker,containerd}
	mount -t overlay overlay -o "lowerdir=$base,upperdir=$r/upper,workdir=$r/work" "$r/root"
	echo "m$i" >"$r/root/etc/hostname"
	echo "127.0.1.1 m$i" >>"$r/root/etc/hosts"
	echo nameserver 127.0.0.1 >"$r/root/etc/resolv.conf" # it refuses queries, so that pulls fail at once
	: >"$r/root/etc/machine-id"
	cp test/suites/hosts/uplink.sh "$r/root/etc/"
	unit "$r/root" address 'Before=network.target network-online.target docker.service meshd.service' "exec /etc/uplink.sh machine $uplink $i"
	unit "$r/root" cgroups 'Before=docker.service containerd.service' 'for m in /sys/fs/cgroup/*/; do mount -o remount,rw,bind $${m%%/}; done; true'
	unit "$r/root" condition 'After=docker.service' 'if [ -x /etc/condition ]; then /etc/condition; fi'
}

# cgroups prints the directories of a new cgroup with the given name, one for each hierarchy. Without its own cgroups, the systemd of a machine would
# change and remove those of other machines and of labs.
cgroups() {
	local controllers path
	[ "$unified" = 0 ] || { echo "/sys/fs/cgroup/$1"; return; }
	while IFS=: read -r _ controllers path; do
		controllers=${controllers#name=}
		path=/sys/fs/cgroup/${controllers:-unified}${path%/}
		[ ! -d "$path" ] || echo "$path/$1"
	done </proc/self/cgroup
}

# exec_in_cgroups LIST COMMAND...
exec_in_cgroups() {
	local group file
	while read -r group; do
		mkdir "$group"
		for file in cpuset.cpus cpuset.mems; do [ ! -e "$group/../$file" ] || cat "$group/../$file" >"$group/$file"; done
		echo $BASHPID >"$group/cgroup.procs"
	done <"$1"
	exec "${@:2}"
}

# remove_cgroups waits until the processes of the machine in a directory have ended.
remove_cgroups() {
	local group deadline=$((SECONDS + 120))
	[ -e "$1/cgroups" ] || return 0
	# With cgroup v1, a paused container ends only after a thaw.
	while read -r group; do
		find "$group" -name freezer.state -exec sh -c 'echo THAWED >"$0"' {} \; 2>/dev/null || true
	done <"$1/cgroups"
	while read -r group; do
		until [ ! -d "$group" ] || find "$group" -depth -type d -delete 2>/dev/null; do
			[ $SECONDS -lt $deadline ] || { echo "machines.sh: $group still has processes" >&2; return 1; }
			sleep 0.1
		done
	done <"$1/cgroups"
}

# boot starts a machine with three links. The first one has its address.
boot() {
	local name=$1 i=$2 r=$dir/$1/$2 links=()
	for n in 0 1 2; do links+=("--network-veth-extra=m$i-$n:host$n"); done
	remove_cgroups "$r"
	cgroups "meshd-machine-$name-$i" >"$r/cgroups"
	SYSTEMD_SECCOMP=0 SYSTEMD_NSPAWN_API_VFS_WRITABLE=1 SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=$unified exec_in_cgroups "$r/cgroups" \
		setsid nsenter --net="/run/netns/$name" systemd-nspawn -q -D "$r/root" -b --register=no --keep-unit -M "$name-$i" "${links[@]}" --capability=all \
		--bind="$r/docker":/var/lib/docker --bind="$r/containerd":/var/lib/containerd --bind=/dev/net/tun --console=passive >"$r/log" 2>&1 </dev/null 3>&- &
	echo $! >"$r/pid"
	until ip -n "$name" link show "m$i-2" >/dev/null 2>&1; do
		kill -0 "$(cat "$r/pid")" || { cat "$r/log" >&2; return 1; }
		sleep 0.05
	done
	ip netns exec "$name" test/suites/hosts/uplink.sh network "$(cat "$dir/$name/uplink")" "$i"
}

case ${1:?} in
base) build_base ;;
up)
	build_base
	ip netns add "$2"
	ip -n "$2" link add name br0 type bridge
	ip -n "$2" addr add "$([ $# -gt 3 ] && echo 10.91.0 || echo 10.0.0).254/24" dev br0
	ip -n "$2" addr add fd91::254/64 dev br0 nodad
	ip -n "$2" link set dev br0 up
	ip -n "$2" link set dev lo up
	mkdir -p "$dir/$2"
	echo "${4:-manual}" >"$dir/$2/uplink"
	for i in $(seq "$3"); do
		prepare "$2" "$i" "${4:-manual}"
		boot "$2" "$i"
	done
	for i in $(seq "$3"); do is_up "$2" "$i"; done
	;;
sh) inside "${@:2}" ;;
pid) leader "$2" "$3" ;;
reboot | restart)
	p=$(cat "$dir/$2/$3/pid")
	[ "$1" = restart ] || inside "$2" "$3" systemctl reboot
	for _ in $(seq 300); do [ -n "$(ps -o stat= -p "$p" | grep -v Z)" ] || break; sleep 0.2; done
	boot "$2" "$3"
	is_up "$2" "$3"
	;;
down)
	[ -d "$dir/$2" ] || exit 0
	for r in "$dir/$2"/*/; do
		p=$(cat "$r/pid" 2>/dev/null) || continue
		# systemd-nspawn removes its files in /run when its init has ended.
		# shellcheck disable=SC2046
		kill -KILL $(pgrep -P "$p" || echo "$p") 2>/dev/null || true
	done
	for r in "$dir/$2"/*/; do remove_cgroups "$r" || true; done
	for r in "$dir/$2"/*/; do umount -R "$r/root" 2>/dev/null || umount -l "$r/root" 2>/dev/null || true; done
	ip netns del "$2" 2>/dev/null || true
	rm -rf "${dir:?}/$2"
	;;
*) sed -n '2,11s/^# \?//p' "${BASH_SOURCE[0]}" >&2; exit 2 ;;
esac
