#!/usr/bin/env bash
# Checks recent changes in a few minutes and without root: everything compiles, and the changed packages pass the linters and their short tests.
# The changes are those since the revision $SINCE. By default, that is where the branch has left main, or on main the commit before the last.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
exec </dev/null

since=${SINCE:-$(git merge-base main HEAD~ 2>/dev/null || echo HEAD)}
changed=$(git diff --name-only "$since" -- && git ls-files --others --exclude-standard)
mapfile -t packages < <(
	sed -E 's,^,./,; s,/(testdata/.*|bpf/.*|[^/]*)$,,' <<<"$changed" | sort -u | grep -xFf <(go list ./... | sed "s,^$(go list -m),.,") || true
	printf '%s\n' ./test/suites/arch ./test/suites/docs
)
echo "check: the changes since $(git log -1 --format='%h (%s)' "$since"), in ${#packages[@]} packages"
go build ./...

# Tests that need root run with make test. They are skipped here because the tests run as nobody in a user namespace.
drop=()
[ "$(id -u)" -ne 0 ] || ! unshare --user --map-user=65534 --map-group=65534 true 2>/dev/null || drop=(-exec 'unshare --user --map-user=65534 --map-group=65534')
# Tests wait most of the time. So more packages are tested at a time than there are processors, and the linters use what is left.
# The pipe carries nothing: it runs both sides at once, and fails if either does.
nice -n 19 test/run/lint.sh "${packages[@]}" >&2 | go test -short -p 5 -timeout 3m -vet=off "${drop[@]}" "${packages[@]}"
echo "check: ok"
