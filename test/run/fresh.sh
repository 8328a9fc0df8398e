#!/usr/bin/env bash
# Runs a command in a clone of HEAD on a minimal Debian 13 that has only git, make, certificates, Go and any Node.js. It shares the kernel, the network and Go's
# caches with this machine. Its mounts and processes end with the command, and its files stay in build/fresh until the next run.
#
#	fresh.sh make demo demo-down
#	KEEP=1 fresh.sh bash         continues with the files of the last run
#	COLD=1 fresh.sh make demo    starts with empty caches of Go and apt, like a new user, and prints the time
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
PATH=$PATH:/usr/local/go/bin:/usr/sbin:/sbin
dir=$PWD/build/fresh
root=$dir/root

create() {
	if [ ! -d "$dir/base" ]; then
		echo "fresh.sh: installing Debian 13 below build/fresh (some minutes)"
		rm -rf "$dir/base.new"
		unshare --mount debootstrap --variant=minbase --include=git,make,ca-certificates trixie "$dir/base.new" >"$dir/base.log" || { tail "$dir/base.log" >&2; exit 1; }
		mv "$dir/base.new" "$dir/base"
	fi
	rm -rf "$root" "$dir/clone"
	cp -a "$dir/base" "$root"
	git -c advice.detachedHead=false clone -q . "$dir/clone"
	cp --parents -rL /etc/hosts /etc/resolv.conf /etc/ssl/certs/ca-certificates.crt /usr/local/share/ca-certificates "$root"
	[ ! -e ~/.npmrc ] || install -m 600 ~/.npmrc "$root/root"
	apt-config dump | sed -nE '/^Acquire::(http|Check)/Ip' >"$root/etc/apt/apt.conf.d/host"
	echo "deb http://security.debian.org/debian-security trixie-security main" >>"$root/etc/apt/sources.list"
	echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
	# Packages must not start their services in this machine's network.
	printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
}

bind() { mkdir -p "$1" "$root$2" && mount --rbind "$1" "$root$2"; }

# enter changes the root of the mount namespace. A chroot would not do: whatever joins a namespace, as runc does, would leave it.
enter() {
	local checkout=$PWD name
	export GOROOT GOCACHE GOMODCACHE GOPROXY GOSUMDB GOFLAGS
	for name in GOROOT GOCACHE GOMODCACHE GOPROXY GOSUMDB GOFLAGS; do printf -v $name %s "$(go env $name)"; done
	GOFLAGS+=" -count=1" # the cache also has this machine's test results
	mount --bind "$root" "$root"
	mount -t proc proc "$root/proc"
	mount -t tmpfs -o mode=755 tmpfs "$root/run"
	mount -t tmpfs -o nosuid,nodev tmpfs "$root/tmp" # as Debian 13 does
	for name in /dev /sys "$GOROOT"; do bind "$name" "$name"; done
	! command -v node >/dev/null || bind "$(node -p 'path.resolve(process.execPath, "../..")')" /opt/node # for make test-full
	[ ! -d /lib/modules ] || bind /lib/modules /lib/modules
	bind "$dir/clone" "$checkout" # Go's cache depends on the path
	if [ -z "${COLD:-}" ]; then
		for name in "$GOCACHE" "$GOMODCACHE"; do bind "$name" "$name"; done
		bind "$dir/debs" /root/.cache/meshd/debs
		bind "$dir/archives" /var/cache/apt/archives
	fi
	cd "$root"
	pivot_root . mnt
	export PATH=$GOROOT/bin:/usr/sbin:/usr/bin:/opt/node/bin HOME=/root LANG=C.UTF-8
	unset GOROOT TMPDIR LC_ALL MAKEFLAGS MAKELEVEL
	umount -l /mnt
	cd "$checkout"
}

if [ "${1:?usage: fresh.sh COMMAND...}" = --inside ]; then
	enter
	# The cgroups of labs would outlive the namespaces.
	trap 'for lab in /run/meshd/*/; do [ ! -d "$lab" ] || bin/meshctl lab down --name "$(basename "$lab")"; done' EXIT
	TIMEFORMAT=${COLD:+fresh.sh: %0R s, with %0U + %0S s of processor time}
	time "${@:2}" # this shell is process 1, and reaps orphans meanwhile
	exit
fi
test/tools/setup.sh debian
mkdir -p "$dir"
[ -n "${KEEP:-}" ] || create
exec unshare --mount --pid --kill-child test/run/fresh.sh --inside "$@"
