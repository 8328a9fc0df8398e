#!/usr/bin/env bash
# Runs tests inside a virtual machine, so that all of them need one boot. Each row is a package with arguments of go test. A skipped test is a failure.
#   rows.sh FOLDER-OF-TEST-BINARIES ROW...
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
root=$PWD output=$(mktemp) failed=0
for row in "${@:2}"; do
	read -ra arguments <<<"$(sed -E 's/ -(run|skip)=/ -test.\1=/g' <<<"$row")"
	[[ $row != *TestNeighbours* ]] || modprobe br_netfilter
	cd "$root/${arguments[0]}" || exit 1
	if "$1/${arguments[0]//\//_}.test" -test.v -test.timeout=20m "${arguments[@]:1}" </dev/null 2>&1 | tee "$output" &&
		! grep -q -e '--- SKIP' -e 'no tests to run' "$output"; then
		echo "ok: $row"
	else
		echo "FAIL: $row"
		failed=1
	fi
done
exit $failed
