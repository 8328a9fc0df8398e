#!/usr/bin/env bash
# Unpacks a small Debian 13 for arm64 to build/vm/arm64, with its Docker Engine. Guests of that architecture have it as their root.
# It does nothing if that exists.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
test/tools/setup.sh vm arm64
folder=build/vm/arm64
mkdir -p build/vm
exec 6>$folder.lock
flock 6 # two guests may start at once
[ ! -e $folder ] || exit 0

echo "arm64.sh: downloading Debian for arm64"
wanted=(base-files base-passwd bash coreutils dash diffutils dpkg findutils grep init-system-helpers libc-bin mount perl-base sed tar util-linux
	docker.io docker-cli ethtool iproute2 iptables kmod nftables procps systemd)
suite() { test/tools/suite.sh trixie:arm64 "$@"; }
mapfile -t packages < <(suite apt-get -s --no-install-recommends install "${wanted[@]}" | awk '/^Inst / { print $2 }')
new=$folder.new
suite test/tools/unpack.sh $new "${packages[@]}"

# The scripts of the packages would do this, but cannot run here.
cp $new/usr/share/base-passwd/passwd.master $new/etc/passwd
cp $new/usr/share/base-passwd/group.master $new/etc/group
for name in ip{,6}tables{,-save,-restore}; do ln -s xtables-nft-multi "$new/usr/sbin/$name"; done
rm -rf $new/var/run && ln -s /run $new/var/run
install -D /dev/null $new/var/lib/dpkg/status
mv $new $folder
