#!/usr/bin/env bash
# Runs the end-to-end tests with daemons that are built with the race detector, and fails if one of them reports a race. Arguments go to go test.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
daemons=(./cmd/meshd ./cmd/meshd-http)
reports=$(mktemp -d)
chmod 1777 "$reports" # the HTTP proxy does not run as root
trap 'rm -rf "$reports"; go build -o bin/ "${daemons[@]}"' EXIT

# Static, because the doctor runs meshd in an empty container.
CGO_ENABLED=1 go build -race -tags netgo,osusergo -ldflags '-w -linkmode external -extldflags -static' -o bin/ "${daemons[@]}"
status=0
export MESHD_TEST_SETUP=full
GORACE="log_path=$reports/race atexit_sleep_ms=0 suppressions='$PWD/test/run/race.supp'" PATH=$PWD/build/engine:$PATH go test ./test/suites/e2e -count=1 -vet=off -v -timeout 90m -parallel 1 "$@" || status=$?
go version -m bin/meshd | grep -e -race=true >/dev/null || { echo "FAIL: another build has replaced bin/meshd meanwhile" >&2; exit 1; }
if grep -rh '' "$reports"; then
	echo "FAIL: the daemons have data races" >&2
	exit 1
fi
exit $status
