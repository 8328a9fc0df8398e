#!/usr/bin/env bash
# Installs the programs that this machine lacks, from the packages of Debian or Ubuntu, and prints what it installs and why. On other distributions it
# lists them and fails. It does nothing if nothing is missing, and it does not stop or disable anything.
#
#	setup.sh GROUP...    groups of the table below, or "images" for images that are made from packages
set -euo pipefail
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
groups=" ${*:?usage: setup.sh GROUP...} "

# group, program or file, package, why
needs="
lab     dockerd              docker.io         each node of the lab runs a Docker Engine
lab     docker               docker-cli        the official client, which controls the cluster
lab     iptables             iptables          the Docker Engine uses it in containers
lab     ps                   procps            for docker top, and for sysctl
lab     ip                   iproute2          to inspect the network namespaces of the lab
lab     nft                  nftables          to inspect the packet filters of the lab
lab     curl                 curl              to call services from outside of the cluster
internet slirp4netns         slirp4netns       connects a lab with --internet to the outside
container tini               tini              the first process of the lab's container
container socat              socat             passes the container's published ports on
tests   ethtool              ethtool           to test network cards without offloads
tests   socat                socat             to connect test machines by a VPN
tests   openssl              openssl           the examples make passwords with it
tests   jq                   jq                the manual reads JSON with it
tests   psql                 postgresql-client to test forwarded ports
tests   ssh-keygen           openssh-client    to test access over ssh
tests   python3-docker       python3-docker    to control the cluster with the SDK for Python
tests   /usr/share/keyrings/debian-archive-keyring.gpg debian-archive-keyring to download the programs of other suites
tests   gcc                  gcc               Go's race detector needs a C compiler
tests   /usr/include/stdio.h libc6-dev         Go's race detector needs the C library
browser chromium             chromium          the tests of the dashboard look at its pages
vm      qemu-system-x86_64   qemu-system-x86   runs tests on other kernels
vm      virtiofsd            virtiofsd         shares this machine's files with virtual machines
vm      modprobe             kmod              finds the modules of other kernels
vm      xz                   xz-utils          unpacks the modules of other kernels
vm      ethtool              ethtool           switches off the offloads of virtual cables
arm64   qemu-system-aarch64  qemu-system-arm   runs tests and the package on arm64
hosts   systemd-nspawn       systemd-container boots test machines
disks   mkfs.ext4            e2fsprogs         the drills fill and unmount small disks
zstd    zstd                 zstd              the search of logs is compared with it
rsync   rsync                rsync             moves of volumes are compared with it
release apt-ftparchive       apt-utils         writes the index of the apt repository
release gpg                  gpg               signs the release
release gpg-agent            gpg-agent         holds the key for gpg
release jq                   jq                reads the output of go
release unzip                unzip             opens the archive for Windows
release umoci                umoci             makes the image of meshctl
release skopeo               skopeo            writes that image for docker load
ansible ansible-playbook     ansible           runs examples/ansible
debian  /usr/share/keyrings/debian-archive-keyring.gpg debian-archive-keyring verifies the packages of Debian
debian  debootstrap          debootstrap       installs Debian in a directory
"
# In Debian 12 and some releases of Ubuntu, these packages are parts of others.
declare -A part_of=([docker-cli]=docker.io [virtiofsd]=qemu-system-common)

# there reports whether a program is installed. The SDK is a module of the distribution's own Python.
there() {
	case $1 in
	python3-docker) /usr/bin/python3 -c 'import docker' 2>/dev/null ;;
	virtiofsd) [ -x /usr/libexec/virtiofsd ] || [ -x /usr/lib/qemu/virtiofsd ] ;;
	/*) [ -e "$1" ] ;;
	*) command -v "$1" >/dev/null ;;
	esac
}
wanted() { [[ $groups == *" $1 "* ]]; }
available() { [[ $(LC_ALL=C apt-cache policy "$1") == *Candidate:\ [0-9]* ]]; }

missing=() packages=() reasons=() for_images=()
while read -r group program package why; do
	wanted "$group" && ! there "$program" || continue
	missing+=("$program") packages+=("$package") reasons+=("$why")
done <<<"$needs"
! wanted images || for_images=(redis-server postgresql)

# obstacles prints all that this script cannot set up by itself.
obstacles() {
	[ "$(id -u)" -eq 0 ] || echo "setup: the lab needs root (namespaces, Docker Engines); run this as root"
	[ ! -e /etc/debian_version ] || return 0
	if [ ${#missing[@]} -ne 0 ]; then
		echo "setup: only packages of Debian and Ubuntu are installed automatically. Install these programs yourself:"
		for i in "${!missing[@]}"; do echo "  ${missing[i]}: ${reasons[i]}"; done
		! wanted lab || cat <<END
setup: these packages have all that the lab needs:
  Fedora: dnf install moby-engine docker-cli iptables-nft procps-ng iproute nftables curl
  Arch:   pacman -S --needed docker iptables procps-ng iproute2 nftables curl
END
	fi
	! wanted images || cat <<'END'
setup: the images of Redis, PostgreSQL and Python are made from packages of Debian or Ubuntu. Make them once in a Debian container:
  docker run --rm -v "$PWD:/src:z" -w /src golang:trixie make voting-images guestbook-images
END
}
said=$(obstacles)
[ -z "$said" ] || { echo "$said" >&2; exit 1; }
[ ${#missing[@]} -ne 0 ] || wanted images || exit 0

export DEBIAN_FRONTEND=noninteractive
log=$(mktemp)
trap 'rm -f "$log"' EXIT

echo "setup: reading the package lists"
# A broken entry in the machine's package sources may not matter. If it does, a package is not available.
apt-get -q update >"$log" 2>&1 || { tail -n 5 "$log" >&2; echo "setup: apt-get update failed; continuing with the existing package lists" >&2; }
for i in "${!packages[@]}"; do
	whole=${part_of[${packages[i]}]:-}
	[ -z "$whole" ] || available "${packages[i]}" || packages[i]=$whole
done
for package in "${packages[@]}" "${for_images[@]}"; do
	available "$package" || { echo "setup: this machine's package sources do not have $package. On Ubuntu, run: add-apt-repository universe" >&2; exit 1; }
done
[ ${#missing[@]} -ne 0 ] || exit 0

echo "setup: installing from this distribution's packages:"
for i in "${!packages[@]}"; do echo "  ${packages[i]}: ${reasons[i]}"; done
if ! apt-get -q install -y --no-install-recommends "${packages[@]}" </dev/null 2>&1 | tee "$log" | sed -un 's/^\(Setting up [^ ]*\).*/  \1/p'; then
	tail -n 20 "$log" >&2
	echo "setup: apt-get could not install ${packages[*]} (its last lines are above)" >&2
	exit 1
fi
hash -r
for program in "${missing[@]}"; do
	there "$program" || { echo "setup: $program is still missing after the installation" >&2; exit 1; }
done
echo "setup: done"
