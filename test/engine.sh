#!/usr/bin/env bash
# Unpacks the Docker Engine of Debian's testing suite into build/engine, with its client, containerd and runc. Nothing is installed, and the machine's
# package lists are not changed. Labs use these programs if the directory is first in PATH: PATH="$PWD/build/engine:$PATH" make test
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
out=$PWD/build/engine
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

test/unpack.sh "$work/tools" patchelf

mkdir -p "$work/lists/partial"
cat >"$work/apt.conf" <<END
Dir::Etc::sourcelist "$PWD/test/debian-testing.list";
Dir::Etc::sourceparts "-";
Dir::State::lists "$work/lists";
Dir::State::status "/dev/null";
Dir::Cache "$work";
END
export APT_CONFIG=$work/apt.conf
apt-get -q -o APT::Sandbox::User=root --error-on=any update >/dev/null ||
	{ echo "engine.sh: cannot download the package lists of Debian's testing suite (test/debian-testing.list)" >&2; exit 1; }
rm -rf "$out"
test/unpack.sh "$out/root" docker.io docker-cli containerd runc tini-static libc6 libgcc-s1 libseccomp2 libsystemd0

# The programs need the C library of their own suite. A script that starts them through its loader would not do, because runc executes /proc/self/exe.
loader=$(find "$out/root/usr/lib" -name 'ld-linux*' -type f)
ln -s root/usr/bin/docker-init "$out/docker-init" # static
for name in docker docker-proxy containerd containerd-shim-runc-v2 runc dockerd; do
	program=$(find "$out/root/usr" -name "$name" -type f -executable)
	"$work/tools/usr/bin/patchelf" --set-interpreter "$loader" --force-rpath --set-rpath "$(dirname "$loader")" "$program"
	ln -sr "$program" "$out/$name"
done
"$out/dockerd" --version
