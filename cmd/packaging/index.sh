#!/usr/bin/env bash
# Writes the index of the apt repository and the checksums of a release, and signs both with RELEASE_KEY if that is set.
set -euo pipefail
key=${RELEASE_KEY:+$(realpath -e "$RELEASE_KEY")}
cd "${1:?usage: index.sh DIRECTORY}"
GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill all; rm -rf "$GNUPGHOME"' EXIT

mkdir -p apt
rm -f apt/{,In}Release SHA256SUMS{,.asc} meshd.asc
# apt puts these paths into URLs as they are, and S3 takes a "./" for a part of the name.
(cd apt && apt-ftparchive packages . | sed 's,^Filename: \./,Filename: ,' >Packages)
release=$(apt-ftparchive -o APT::FTPArchive::Release::Origin=meshd release apt)
echo "$release" >apt/Release
if [ -n "$key" ]; then
	gpg -q --batch --import "$key"
	gpg --batch --armor --export >meshd.asc
	gpg --batch --clearsign -o apt/InRelease apt/Release
fi
sums=$(find . -type f -printf '%P\0' | LC_ALL=C sort -z | xargs -0 sha256sum)
echo "$sums" >SHA256SUMS
[ -z "$key" ] || gpg --batch --armor --detach-sign SHA256SUMS
echo "release: $PWD is complete, $([ -n "$key" ] && echo "and signed" || echo "but NOT SIGNED, because RELEASE_KEY is not set")"
