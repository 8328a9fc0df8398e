#!/usr/bin/env bash
# Unpacks packages of this distribution into a directory without installing them, so that no service starts and no user is created. All checkouts
# share the downloads in ~/.cache/meshd. A package stays there, also decompressed, for 30 days after its last use.
#
#	unpack.sh FOLDER PACKAGE...
set -euo pipefail
folder=$(realpath -m "$1")
shift
cache=${XDG_CACHE_HOME:-~/.cache}/meshd/debs
mkdir -p "$cache"
cd "$cache"

for program in apt-get dpkg-deb; do
	command -v "$program" >/dev/null || { echo "unpack: $program is missing; it downloads the packages $* from the archive of Debian or Ubuntu" >&2; exit 1; }
done
# Container images turn this cache off, and each call then reads the package lists for seconds.
apt-get() { command apt-get -o Dir::Cache::pkgcache=pkgcache.bin "$@"; }

# download gets those of the packages that the cache does not have, and sets names to the file names of all.
download() {
	local name missing=()
	names=$(cd / && apt-get download --print-uris "$@" | awk '{print $2}') || return # in the cache, apt would omit files that exist
	for name in $names; do
		touch --no-create "$name" "$name.tar"
		[ -e "$name.tar" ] || missing+=("${name%%_*}")
	done
	[ ${#missing[@]} -eq 0 ] || apt-get -q -o APT::Sandbox::User=root download "${missing[@]}" >/dev/null
}

# decompress adds a package's files to the cache, whole or not at all. Another caller may do the same meanwhile.
decompress() {
	local new
	new=$(mktemp "$1.XXXXXX")
	dpkg-deb --fsys-tarfile "$1" >"$new"
	sync "$new"
	mv "$new" "$1.tar"
}

[ $# -gt 0 ] || { echo "usage: unpack.sh FOLDER PACKAGE..." >&2; exit 2; }
exec 8>lock
flock 8 # another caller may be half way through the same download
# Outdated package lists name files that the archive has removed.
download "$@" 2>/dev/null || { apt-get -q update >/dev/null && download "$@"; } || { echo "unpack: cannot download: $*" >&2; exit 1; }
find . -maxdepth 1 -name '*.deb*' -ctime +30 -delete
flock -u 8
rm -rf "$folder"
mkdir -p "$folder"/usr/{bin,sbin,lib,lib64}
# Debian has linked these directories to /usr since version 12, but some packages still use the old paths.
for name in bin sbin lib lib64; do ln -s "usr/$name" "$folder/$name"; done
for name in $names; do
	[ -e "$name.tar" ] || decompress "$name"
	tar -xf "$name.tar" --keep-directory-symlink -C "$folder"
done
