#!/usr/bin/env bash
# Runs all tests: those of the dashboard's scripts, the end-to-end tests in labs, the commands of the documentation, and the tests of
# the packages, some of them with other kernels. Then it checks that nothing is left behind. The last line has the format of go test. The script does not read
# from the terminal.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null
. test/gotest.sh
export FLAKY
# Less garbage collection, as compilers, clients and engines are started thousands of times. Labs pass it on to their daemons.
export GOGC=${GOGC:-200}
began=$SECONDS failed=() FLAKY=$(mktemp) compiling=
trap '[ -z "$compiling" ] || kill -- "-$compiling"; rm -f "$FLAKY"' EXIT

step() {
	local name=$1 from=$SECONDS
	shift
	printf '\n=== %s\n' "$name"
	if "$@"; then
		printf -- '--- ok: %s (%ds)\n' "$name" $((SECONDS - from))
	else
		printf -- '--- FAIL: %s (%ds): %s\n' "$name" $((SECONDS - from)) "${*:1:3} ..."
		failed+=("$name")
	fi
}

# compile_ahead compiles the tests in the processor time that labs leave while they wait for timers. Linux shares processors between sessions first (sched(7),
# "autogroup"), so the work needs a session of its own, with the lowest priority. The tests themselves report errors later.
compile_ahead() {
	setsid nice -n 19 sh -c 'echo 19 >/proc/self/autogroup; go list -test -export ./...' >/dev/null 2>&1 &
	compiling=$!
}

# nothing_left compares the machine with its state before the tests. Processes that end with a delay have ten seconds.
nothing_left() {
	local deadline=$((SECONDS + 10)) left
	while left=$(comm -13 <(echo "$before") <(test/leftovers.sh)) && [ -n "$left" ]; do
		[ $SECONDS -lt $deadline ] || { printf 'left behind:\n%s\n' "$left"; return 1; }
		sleep 0.5
	done
}

before=$(test/leftovers.sh)
# Those with the longest tests come first, so that none of them runs alone at the end.
mapfile -t packages < <(go list ./test/dataplane ./overlay ./ipvs/ebpf ./meshd/membership ./orchestrator/consensus ./overlay/gossip ./orchestrator/admission ./... | grep -v -e /test/e2e -e /test/churn -e /test/migration -e /test/dashboard)
step "images, registry, Prometheus, object store, ACME server and browser for tests" make --no-print-directory voting-images registry prometheus object-store acme-server browser
step "scripts of the dashboard" meshd/dashboard/ui/check.sh
compile_ahead
# The output is verbose to show skipped tests and progress. A lab keeps one processor busy at most, so that two run at the same time, and for a minute that of the
# dashboard.
step "end to end, in labs" tests standard-verbose "./test/e2e/... ./test/dashboard" -count=1 -timeout 25m -vet=off -parallel 2
wait "$compiling"
compiling=
# One after the other: a task that waits for a processor for seconds loses calls, whatever the cluster does.
step "updates and migrations without lost calls" tests standard-verbose "./test/churn ./test/migration" -count=1 -p 1 -timeout 25m -vet=off
step "commands of the documentation" test/docs/lab.sh # alone, since one of them builds bin/ anew
# Many tests wait for timers, so that more packages than processors can run at the same time. make lint runs vet.
step "packages" tests pkgname "${packages[*]}" -timeout 10m -vet=off -p $(($(nproc) * 2))
step "other kernels, in virtual machines" test/vm/run.sh
step "nothing left behind" nothing_left

[ ! -s "$FLAKY" ] || { printf '\ntests that failed and ran a second time:\n'; cat "$FLAKY"; }
if [ ${#failed[@]} -ne 0 ]; then
	printf '\nfailed:'; printf ' [%s]' "${failed[@]}"
	printf '\nFAIL\tgithub.com/meshd/meshd\t%ds\n' $((SECONDS - began))
	exit 1
fi
printf '\nok  \tgithub.com/meshd/meshd\t%ds\n' $((SECONDS - began))
