#!/usr/bin/env bash
# Checks the source code without running it: formatting, vet, golangci-lint, and that the compiled BPF objects match their source. make lint installs the
# tools; what is missing is skipped, and with CI set that is an error. Arguments select packages.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
exec </dev/null
failed=0
# Lines that are older than the rules for new lines may stay as they are.
rules_added=$(git log --format=%H --diff-filter=A -- test/run/rules.go | tail -n 1)
[ $# -gt 0 ] || set -- ./...
say()     { echo "lint: $*"; }
problem() { echo "lint: FAIL: $*" >&2; failed=1; }
skip()    { if [ -n "${CI:-}" ]; then problem "$*"; else say "$*"; fi; }
sources() { git ls-files -z --cached --others --exclude-standard "$@"; }

# Compiles the objects in a copy of the tree, because other builds may read them at the same time.
generated_are_current() {
	local copy object
	copy=$(mktemp -d)
	sources | xargs -0 cp --parents -t "$copy" 2>/dev/null
	find "$copy" -name '*_bpfe*' -delete # files that no go:generate line creates are then reported as missing
	if (cd "$copy" && go generate ./...); then
		while read -r -d '' object; do
			cmp -s "$object" "$copy/$object" || problem "$object does not match its source: run make generate and commit the result"
		done < <(git ls-files -z '*_bpfe*.o' '*_bpfe*.go')
	else
		problem "go generate"
	fi
	rm -rf "$copy"
}

say "gofmt"
unformatted=$(sources '*.go' | xargs -0r gofmt -l)
[ -z "$unformatted" ] || problem "not gofmt'd: $unformatted"

clang=$(git grep -ho 'bpf2go -cc [^ ]*' -- '*.go' | awk '{print $3}' | sort -u | head -n 1)
if ! [[ "$*" =~ \.\.\.|ebpf|datapath ]]; then
	say "none of these packages has BPF objects"
elif [ -n "$clang" ] && command -v "$clang" >/dev/null; then
	say "generated BPF objects"
	generated_are_current
else
	skip "no ${clang:-clang}: the compiled BPF objects are not compared with their source"
fi

if [ -x build/lint/actionlint ]; then
	say "actionlint"
	build/lint/actionlint .github/workflows/*.yml || problem "actionlint"
else
	skip "no actionlint: make lint installs it"
fi

if [ -x build/lint/golangci-lint ]; then
	say "golangci-lint, which includes go vet"
	build/lint/golangci-lint run "$@" || problem "golangci-lint"
	say "new lines: their length, and the headers of if statements"
	build/lint/golangci-lint run --enable-only lll,gocritic --new-from-rev "${rules_added:-HEAD}" "$@" || problem "new lines"
else
	skip "no golangci-lint: make lint installs it"
	say "go vet"
	go vet "$@" || problem "go vet"
fi
exit $failed
