#!/usr/bin/env bash
# Runs the rows of the table "tests" for one kernel. It runs inside the virtual machine, so that all rows need one boot. After each row it prints
# the row's line number in the table and "ok", or the exit status of the test binary, or "skipped" if a test did not run.
#   rows.sh KERNEL FOLDER-OF-TEST-BINARIES
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
root=$PWD line=0 output=$(mktemp)
while read -r kernel row; do
	line=$((line + 1))
	[ "$kernel" = "$1" ] || continue
	echo "$row"
	read -ra arguments <<<"${row// -/ -test.}"
	cd "$root/${arguments[0]}" || exit 1
	"$2/$(echo "${arguments[0]}" | tr / _).test" -test.v -test.timeout=20m "${arguments[@]:1}" </dev/null 2>&1 | tee "$output"
	status=${PIPESTATUS[0]}
	[ "$status" -ne 0 ] || status=ok
	! grep -q -e '--- SKIP' -e 'no tests to run' "$output" || status=skipped
	echo "row $line: $status"
done <"$root/test/vm/tests"
