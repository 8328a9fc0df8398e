#!/usr/bin/env bash
# Checks the source code in a few minutes and without root: linters, import rules and the other unit tests.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null

# Tests that need root run with make test. They are skipped here because the tests run as nobody in a user namespace.
drop=()
[ "$(id -u)" -ne 0 ] || ! unshare --user --map-user=65534 true 2>/dev/null || drop=(-exec 'unshare --user --map-user=65534')
# Those with the longest tests come first, so that none of them runs alone at the end.
mapfile -t packages < <(go list ./orchestrator/consensus ./orchestrator/admission ./meshd/membership ./overlay/gossip ./... | grep -v -e /test/e2e)

# Tests wait most of the time. So more packages are tested at a time than there are processors, and the linters use what is left.
# The pipe carries nothing: it runs both sides at once, and fails if either does.
nice -n 19 test/lint.sh >&2 | go test -short -p 5 -timeout 3m -vet=off "${drop[@]}" "${packages[@]}"
echo "check: ok"
