#!/usr/bin/env bash
# Unpacks the Docker Engine of a suite of Debian, with its client, containerd and runc. Nothing is installed. Labs use these programs if the directory
# is first in PATH. They work only at that path.
#
#	engine.sh testing|bookworm FOLDER
set -euo pipefail
case $#:${1:-} in
2:testing) packages=(docker-cli tini-static) ;;
2:bookworm) packages=(tini libdevmapper1.02.1 libudev1 libselinux1 libpcre2-8-0 libcap2 libgcrypt20 libgpg-error0 liblz4-1 liblzma5 libzstd1) ;;
*) echo "usage: engine.sh testing|bookworm FOLDER" >&2; exit 2 ;;
esac
out=$(realpath -m "$2")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

test/tools/suite.sh bookworm test/tools/unpack.sh "$out/tools" patchelf # that of Debian 13 corrupts programs that are not position-independent
test/tools/suite.sh "$1" test/tools/unpack.sh "$out/root" docker.io containerd runc libc6 libgcc-s1 libseccomp2 libsystemd0 "${packages[@]}"

# The programs need the C library of their own suite. A script that starts them through its loader would not do, because runc executes /proc/self/exe.
loader=$(find "$out/root/usr/lib" -name 'ld-linux*' -type f)
ln -sf root/usr/bin/tini-static "$out/docker-init"
for name in docker docker-proxy containerd containerd-shim-runc-v2 runc dockerd; do
	program=$(find "$out/root/usr" -name "$name" -type f -executable)
	if "$out/tools/usr/bin/patchelf" --print-interpreter "$program" >/dev/null 2>&1; then # else it is static
		"$out/tools/usr/bin/patchelf" --set-interpreter "$loader" --force-rpath --set-rpath "$(dirname "$loader")" "$program"
	fi
	[ "$name" = docker-proxy ] || "$program" -v >/dev/null
	ln -sfr "$program" "$out/$name"
done
rm -r "$out/tools"

# Engine 29 uses containerd's image store by default, and 28 if this variable is set. A flag would conflict with the configuration file of a lab.
if [ "$1" = testing ]; then
	rm "$out/dockerd"
	printf '#!/bin/bash\nTEST_INTEGRATION_USE_SNAPSHOTTER=1 exec %q "$@"\n' "$program" >"$out/dockerd"
	chmod +x "$out/dockerd"
fi
"$out/dockerd" --version
