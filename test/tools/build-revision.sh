#!/usr/bin/env bash
# Builds meshd, meshd-http and any further programs of a revision of this repository, unless they exist, and prints their directory.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

revision=${1:?usage: $0 REVISION [PACKAGE...]}
commit=$(git rev-parse --quiet --verify --short=8 "$revision^{commit}") ||
	{ echo "this checkout does not have the revision $revision; if it is shallow, run git fetch --unshallow" >&2; exit 1; }
dir=$PWD/build/$commit
missing=()
packages=(./cmd/meshd "${@:2}")
if git cat-file -e "$commit:cmd/meshd-http" 2>/dev/null; then packages+=(./cmd/meshd-http); fi # 0.1 has none
for package in "${packages[@]}"; do [ -x "$dir/${package##*/}" ] || missing+=("$package"); done
if [ ${#missing[@]} -gt 0 ]; then
	echo "building $revision in build/$commit" >&2
	source=$(mktemp -d)
	trap 'rm -rf "$source"' EXIT
	git archive "$commit" | tar -x -C "$source"
	[ -d "$source/test/bench/scale" ] || missing=("${missing[@]/bench\/scale/scale}") # its place up to e07b89ce
	# The long run upgrades from releases up to 0.7. They need the HTTP/2 of golang.org/x/net, which from Go 1.27 on only
	# wraps that of net/http without this tag.
	tags=
	if grep -qx 'go 1\.2[0-6].*' "$source/go.mod"; then tags=http2legacy; fi
	CGO_ENABLED=0 go build -C "$source" -tags "$tags" -o "$dir/" "${missing[@]}"
fi
ln -sf ../restic/restic "$dir/meshd-restic" # of make build
echo "$dir"
