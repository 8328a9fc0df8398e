#!/usr/bin/env bash
# Installs what the benchmark of the HTTP proxy needs: load generators and rivals. Those that cannot be had here are left out of the table.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
caddy=v2.11.9

missing=()
for pair in wrk:wrk h2load:nghttp2-client; do command -v "${pair%:*}" >/dev/null || missing+=("${pair#*:}"); done
if [ ${#missing[@]} -gt 0 ]; then
	echo "setup: installing ${missing[*]} from this distribution's packages"
	DEBIAN_FRONTEND=noninteractive apt-get -q install -y --no-install-recommends "${missing[@]}" </dev/null >/dev/null
fi
# Not installed, since their services would take port 80.
[ -x build/bench/debian/usr/sbin/haproxy ] || test/tools/suite.sh bookworm test/tools/unpack.sh build/bench/debian haproxy liblua5.3-0 libopentracing-c-wrapper0 libopentracing1 nginx libpcre2-8-0 || echo "setup: no HAProxy and nginx"
[ -x build/bench/caddy ] || GOBIN=$PWD/build/bench CGO_ENABLED=0 go install "github.com/caddyserver/caddy/v2/cmd/caddy@$caddy" || echo "setup: no Caddy"
if [ ! -x build/bench/conda/bin/traefik ]; then
	if ! command -v micromamba >/dev/null || ! micromamba create -q -y -p build/bench/conda -c conda-forge traefik >/dev/null; then
		echo "setup: no Traefik: it comes from conda-forge, by micromamba"
	fi
fi
