#!/usr/bin/env bash
# Installs and builds what demo.sh needs first. The compiler takes the longest, so it works during all downloads.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
unset MAKEFLAGS MAKELEVEL
# Debugging information and inlining take a third of the compiler's time. make build includes both.
GOFLAGS="$(go env GOFLAGS) -trimpath '-gcflags=all=-dwarf=false -l'"
export GOFLAGS CGO_ENABLED=0
programs=(./cmd/meshctl ./cmd/meshd ./cmd/meshd-http)
# The compiler is faster with less garbage collection, but then needs up to 2 GB for one package.
[ "$(awk '/^MemAvailable/ {print $2}' /proc/meminfo)" -lt 4000000 ] || export GOGC=${GOGC:-400}

say() { printf '[%3ds] %s\n' $SECONDS "$*"; }

# progress PATTERN STEP TEXT counts the lines that match, and prints the others.
progress() {
	local line count=0
	while IFS= read -r line; do
		if [[ ! $line =~ $1 ]]; then
			echo "$line" >&2
		elif ((++count % $2 == 0)); then
			say "$count $3"
		fi
	done
}

# Go downloads as many modules at once as it has processors.
download() { GOMAXPROCS=16 go list -deps "${programs[@]}" ./test/programs/sample/... >/dev/null; }

compile() {
	local total
	go build net/http &
	download 2>&1 | progress '^go: downloading' 100 "Go modules requested"
	wait $!
	total=$(go list -deps -f '{{if .Stale}}{{.ImportPath}}{{end}}' "${programs[@]}" | wc -l)
	go build -v -ldflags=-w -o bin/ "${programs[@]}" 2>&1 | progress '^[[:alnum:]][^ :]*$' 200 "of $total Go packages compiled"
	make -s sample >/dev/null
}

say "Build meshd, and meanwhile get the Debian packages of the demo (the first time takes some minutes)"
set -m # a process group, to end the compiler if the rest fails
compile </dev/null &
set +m
trap 'kill -- -$! 2>/dev/null || true' EXIT
groups=(lab internet)
[ -e build/guestbook/bases.tar ] || groups+=(images)
test/tools/setup.sh "${groups[@]}"
make -s guestbook-images
wait $!
say "Programs and images are ready"
