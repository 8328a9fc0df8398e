#!/usr/bin/env bash
# Builds the current Docker Engine from its published module into build/engine. The other programs there are those of build/debian-engine.
set -euo pipefail
module=github.com/moby/moby/v2 tag=v2.0.0-beta.21 version=29.7.1
out=$(realpath -m "$(dirname "${BASH_SOURCE[0]}")/../../build/engine")

rm -rf "$out"
mkdir "$out"
ln -s ../debian-engine/{docker,docker-init,docker-proxy,containerd,containerd-shim-runc-v2,runc} "$out"
cd /
CGO_ENABLED=0 GOBIN=$out go install -tags exclude_graphdriver_btrfs -ldflags "-s -w -X $module/dockerversion.Version=$version" "$module/cmd/dockerd@$tag"
"$out/dockerd" --version
