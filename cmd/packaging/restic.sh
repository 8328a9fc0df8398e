#!/usr/bin/env bash
# Builds the restic that meshd ships, for GOARCH, and writes it with its licence to a directory. It is no dependency of this module.
set -euo pipefail
module=github.com/restic/restic version=v0.20.0
dir=$(realpath -m "${1:?usage: $0 DIRECTORY}")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd /
cache=$(go env GOMODCACHE)
# go install refuses GOBIN for other architectures.
GOPATH=$work GOBIN='' GOMODCACHE=$cache CGO_ENABLED=0 GOFLAGS=-trimpath go install -ldflags='-s -w -buildid=' "$module/cmd/restic@$version"
install -D -m 644 "$cache/$module@$version/LICENSE" "$dir/LICENSE"
install "$(find "$work/bin" -type f)" "$dir/restic"
