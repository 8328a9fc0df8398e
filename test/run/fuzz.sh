#!/usr/bin/env bash
# Runs each fuzzer for $FUZZTIME, or only those whose "directory name" matches the regular expression $FUZZ.
# Go writes a failing input to the package's testdata/fuzz, where it is a test from then on.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

mapfile -t fuzzers < <(grep -rEo --include='*_test.go' --exclude-dir={build,node_modules} '^func Fuzz\w*' . |
	sed 's|/[^/]*:func | |' | grep -E -- "${FUZZ:-}" | sort)
[ ${#fuzzers[@]} -gt 0 ] || { echo "no fuzzer matches ${FUZZ:-}" >&2; exit 1; }

log=$(mktemp)
trap 'rm -f "$log"' EXIT

trap 'exit 130' INT # an interrupted fuzzer reports success
failed=()
for fuzzer in "${fuzzers[@]}"; do
	echo "=== $fuzzer"
	# By default, Go spends up to a minute on minimizing each input that reaches new code.
	if ! go test "${fuzzer% *}" -vet=off -run '^$' -fuzz "^${fuzzer#* }\$" -fuzztime "${FUZZTIME:-2m}" -fuzzminimizetime 50x | tee "$log"; then
		failed+=("$fuzzer")
	elif ! grep -q 'execs: [1-9]' "$log"; then
		failed+=("$fuzzer tried no new input: it was skipped, or its known inputs need more than FUZZTIME")
	fi
done
[ ${#failed[@]} -eq 0 ] || { printf 'FAIL: %s\n' "${failed[@]}"; exit 1; }
echo "fuzz: ok"
