#!/usr/bin/env bash
# Unpacks packages of this distribution into a directory without installing them, so that no service starts and no user is created. Downloaded
# packages are kept in build/debs.
#
#	unpack.sh FOLDER PACKAGE...
set -euo pipefail
folder=$(realpath -m "$1")
shift
cd "$(dirname "${BASH_SOURCE[0]}")/.."
mkdir -p build/debs
cd build/debs

for program in apt-get dpkg-deb; do
	command -v "$program" >/dev/null || { echo "unpack: $program is missing; it downloads the packages $* from the archive of Debian or Ubuntu" >&2; exit 1; }
done
# Container images turn this cache off, and each call then reads the package lists for seconds.
apt-get() { command apt-get -o Dir::Cache::pkgcache=pkgcache.bin "$@"; }
# archives prints the file names that apt gives the packages. It runs in another directory because apt omits files that exist.
archives() { (cd / && apt-get download --print-uris "$@") | awk '{print $2}'; }
download() { apt-get -q -o APT::Sandbox::User=root download "$@" 2>&1; }

[ $# -gt 0 ] || { echo "usage: unpack.sh FOLDER PACKAGE..." >&2; exit 2; }
exec 8>lock
flock 8 # another caller may be half way through the same download
names=$(archives "$@") || { apt-get -q update >/dev/null && names=$(archives "$@"); } || { echo "unpack: the archive does not have all of these packages: $*" >&2; exit 1; }
# shellcheck disable=SC2086 # one file name a word
if ! ls $names >/dev/null 2>&1; then
	# Outdated package lists name files that the archive has removed.
	said=$(download "$@") || { apt-get -q update >/dev/null && names=$(archives "$@") && said=$(download "$@"); } ||
		{ printf '%s\n' "$said" >&2; echo "unpack: cannot download: $*" >&2; exit 1; }
fi
flock -u 8
rm -rf "$folder"
mkdir -p "$folder"/usr/{bin,sbin,lib,lib64}
# Debian has linked these directories to /usr since version 12, but some packages still use the old paths.
for name in bin sbin lib lib64; do ln -s "usr/$name" "$folder/$name"; done
for name in $names; do
	dpkg-deb --fsys-tarfile "$name" | tar -x --keep-directory-symlink -C "$folder"
done
