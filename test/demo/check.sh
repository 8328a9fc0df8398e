#!/usr/bin/env bash
# Runs make demo as a user who has only Docker, opens its links, and then runs make test in its image. That user's machine is the node of
# a lab, which reaches the internet only to download packages and modules. Debian's packages stand in for the public base image.
#
#	check.sh [v2]    v2 shows that machine only cgroup v2, whatever this one has. GOALS= leaves out make test
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
if [ "${1:-}" = v2 ] && [ ! -e /sys/fs/cgroup/cgroup.controllers ]; then
	exec unshare --mount --propagation slave sh -c 'mount -t cgroup2 none /sys/fs/cgroup && exec test/demo/check.sh'
fi
export MESHD_LAB=laptop$$
# Engine 20.10 cannot start a privileged container if this machine withholds any capability from root, so the lab gets a later one.
make --no-print-directory programs engine
PATH=$PWD/bin:$PWD/build/engine:$PATH
clone=$(mktemp -d) socket=/run/meshd/$MESHD_LAB/node1/docker.sock
trap 'meshctl lab down; rm -rf "$clone"' EXIT
fail() { echo "check.sh: $*" >&2; exit 1; }
engine() { docker -H "unix://$socket" "$@"; }
as_user() {
	meshctl lab exec node1 -- setpriv --reuid nobody --regid nogroup --clear-groups \
		env -i -C "$clone" HOME="$clone/build" PATH="$(dirname "$(command -v docker)"):/usr/bin" DOCKER_HOST="unix://$socket" "$@"
}
status() { as_user curl -s -o /dev/null -w '%{http_code}' "$@" || true; }

import_base() {
	test/run/fresh.sh true
	cp -rT "$(go env GOROOT)" build/fresh/root/usr/local/go
	tar -c -C build/fresh/root . |
		engine import --change 'ENV PATH=/usr/local/go/bin:/usr/sbin:/usr/bin' --change "ENV GOPROXY=$(go env GOPROXY)" \
			- "$(sed -n 's/^FROM \(golang[^ ]*\).*/\1/p' test/demo/Dockerfile)"
}

meshctl lab up --nodes 1 --bare --internet
chmod 666 "$socket"
import_base
git clone -q . "$clone"
chown -R nobody "$clone"
as_user make demo | tee "$clone/said"

. test/demo/machine.sh
as_user curl -fsS "http://localhost:$app_port/" | grep 'Nice place' || fail "the link of the application does not work"
as_user curl -fsSL -H 'Accept: text/html' -d 'message=%3Cb%3E' "http://localhost:$app_port/" | grep '<p>&lt;b&gt;</p>' ||
	fail "the form of the application does not work"
[ "$(status "http://localhost:$dashboard_port/")" = 200 ] || fail "the link of the dashboard does not work"
[ "$(status "http://$(meshctl lab ls --format '{{.Address}}'):$app_port/")" = 000 ] || fail "a port is open beyond the loopback address"
inside=$(engine inspect --format '{{.NetworkSettings.Networks.bridge.IPAddress}}' "$container")
[ "$(status -H 'Host: localhost' "http://$inside:$dashboard_port/api/services")" = 401 ] || fail "a neighbour of the container needs no login"

goals=${GOALS-test}
[ -z "$goals" ] || as_user docker run --rm --privileged --volume "$clone:/src" --workdir /src meshd-lab make $goals
as_user make demo-down
[ -z "$(engine ps -aq; engine volume ls -q; engine images -q --filter label=meshd-lab)" ] || fail "make demo-down has left something"
