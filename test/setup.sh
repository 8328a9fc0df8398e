#!/usr/bin/env bash
# Installs the programs that the lab needs and this machine lacks, from the packages of Debian or Ubuntu. Prints what it installs and why. It does nothing if
# nothing is missing, and it does not stop or disable anything. With the argument "browser" it also installs Chromium for the tests of the dashboard.
set -euo pipefail
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin

# program, package, why
needs="
dockerd   docker.io  each node of the lab runs a Docker Engine
docker    docker-cli the official client, which controls the cluster
iptables  iptables   the Docker Engine uses it in containers
ip        iproute2   to inspect the network namespaces of the lab
ethtool   ethtool    to test network cards without offloads
nft       nftables   to inspect the packet filters of the lab
socat     socat      to connect test machines by a VPN
curl      curl       to call services from outside of the cluster
python3-docker python3-docker to control the cluster with the SDK for Python
"
[ "${1:-}" != browser ] || needs+="chromium chromium the tests of the dashboard look at its pages
npm npm builds and checks the dashboard's scripts
"
[ "${1:-}" != linters ] || needs+="clang-14 clang-14 compiles the eBPF programs, to compare them with the files that are built in
llvm-strip-14 llvm-14 removes debug information from them
bpf_helpers.h libbpf-dev has the headers that they include
"

# there reports whether a program is installed. The SDK is a module of the distribution's own Python.
there() {
	case $1 in
	python3-docker) /usr/bin/python3 -c 'import docker' 2>/dev/null ;;
	*.h) [ -e "/usr/include/bpf/$1" ] ;;
	*) command -v "$1" >/dev/null ;;
	esac
}

missing=() packages=() reasons=()
while read -r program package why; do
	[ -n "$program" ] || continue
	there "$program" && continue
	missing+=("$program") packages+=("$package") reasons+=("$package: $why")
done <<<"$needs"

if [ ${#missing[@]} -eq 0 ]; then
	[ "$(id -u)" -eq 0 ] || { echo "setup: the lab needs root (namespaces, Docker Engines); run this as root" >&2; exit 1; }
	exit 0
fi
if [ "$(id -u)" -ne 0 ] || ! command -v apt-get >/dev/null; then
	echo "setup: missing: ${missing[*]}. On Debian or Ubuntu as root 'make setup' installs them; elsewhere install your distribution's packages of Docker Engine and client, iptables, iproute2, nftables and curl." >&2
	exit 1
fi

export DEBIAN_FRONTEND=noninteractive
log=$(mktemp)
trap 'rm -f "$log"' EXIT

echo "setup: reading the package lists"
# A broken entry in the machine's package sources may not matter. If it does, the installation fails.
apt-get -q update >"$log" 2>&1 || { tail -n 5 "$log" >&2; echo "setup: apt-get update failed; continuing with the existing package lists" >&2; }
# In Debian 12, docker.io contains the client. Later releases have a separate package.
if ! apt-cache show docker-cli >/dev/null 2>&1; then
	packages=("${packages[@]/#docker-cli/docker.io}") reasons=("${reasons[@]/#docker-cli/docker.io}")
fi

echo "setup: installing from this distribution's packages:"
printf '  %s\n' "${reasons[@]}"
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
