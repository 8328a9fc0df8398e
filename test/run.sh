#!/usr/bin/env bash
# Runs all tests: those of the dashboard's scripts, the end-to-end tests and drills in labs, the commands of the documentation, and the tests of
# the packages, some of them with other kernels. Then it checks that nothing is left behind. No test runs a second time, and no result comes from
# Go's cache. The last line has the format of go test. The script does not read from the terminal.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null
# Less garbage collection, as compilers, clients and engines are started thousands of times. Labs pass it on to their daemons.
export GOGC=${GOGC:-200}
began=$SECONDS failed=() background='' background_log=$(mktemp)
trap '[ -z "$background" ] || kill -- "-$background"; rm -f "$background_log"' EXIT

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

# tests is go test without its cache. make lint runs vet.
tests() { go test -count=1 -vet=off -timeout 30m "$@"; }
export -f tests
# Labs show their progress on a terminal. A log is easier to read without it: the messages of a failed test then follow its name.
verbose=$([ ! -t 1 ] || echo -v)

# with_engine runs a command with the engine and the client in a directory below build. TestCluster checks that it got the engine's storage driver.
with_engine() {
	local -A driver=([engine]=overlayfs [old-engine]=overlay2)
	MESHD_TEST_STORAGE=${driver[$1]} PATH=$PWD/build/$1:$PATH "${@:2}"
}

# start_background runs a command in the processor time that labs leave while they wait for timers. Linux shares processors between sessions first (sched(7),
# "autogroup"), so the command needs a session of its own, with the lowest priority.
start_background() {
	setsid nice -n 19 bash -c 'echo 19 2>/dev/null >/proc/self/autogroup; "$@"' bash "$@" >"$background_log" 2>&1 &
	background=$!
}

# end_background waits for that command, prints its output, and returns its status.
end_background() {
	wait "$background"
	local status=$?
	background=
	cat "$background_log"
	return $status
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
# The tests of these packages can run in the background: they hold no locks of the kernel's network code, start no lab, and tolerate pauses.
mapfile -t light < <(go list ./certs/... ./cmd/... ./meshd ./meshd/{api,backup,dashboard,observe,plan,setup,web}/... ./orchestrator/... ./test/{arch,bench,docs,forward,vulncheck}/... |
	grep -vE '/(meshctl/lab|api/(networks|system)|backup/recall|web/proxy|orchestrator/(admission|bulk|consensus|rpc|runner|tunnel))$')
# Those with the longest tests come first, so that none of them runs alone at the end.
mapfile -t heavy < <(go list ./test/dataplane ./overlay ./ipvs/ebpf ./orchestrator/{consensus,admission,runner} ./meshd/membership ./overlay/gossip ./orchestrator/rpc ./meshd/web/proxy ./test/scale ./... |
	grep -vE '/test/(e2e|apps|churn|migration|dashboard)' | grep -vxFf <(printf '%s\n' "${light[@]}"))
step "engines, images, servers and browser for tests" make --no-print-directory engine old-engine voting-images guestbook-images apps-images manual-servers prometheus browser
step "scripts of the dashboard" meshd/dashboard/ui/check.sh
start_background go list -test -export ./... # compiles the tests, which report errors later
# A lab keeps one processor busy at most, so that two run at the same time, and for a minute that of the dashboard.
step "end to end, on the current engine" with_engine engine tests $verbose -parallel 2 ./test/e2e/... ./test/dashboard
end_background >/dev/null
start_background tests -p 2 "${light[@]}"
step "end to end, on Engine 20.10" with_engine old-engine tests $verbose -parallel 2 ./test/e2e -run '^(TestCluster|TestNames|TestPorts)$'
# One after the other: a task that waits for a processor for seconds loses calls, whatever the cluster does.
step "updates and migrations without lost calls" with_engine engine tests $verbose -p 1 ./test/churn ./test/migration
step "drills with databases" with_engine engine tests $verbose ./test/apps
# The quick guides. make test-manual runs all of them.
step "guides of the manual" test/docs/lab.sh compose source stacks volumes jobs order http http-access traefik publishing multicast policy data-path api backups upgrades lab
step "packages that ran in the background" end_background
# Many tests wait for timers, so that more packages than processors can run at the same time.
step "packages that need the kernel or real time" with_engine engine tests -p $(($(nproc) * 2)) "${heavy[@]}"
step "other kernels, in virtual machines" test/vm/run.sh test
step "nothing left behind" nothing_left

if [ ${#failed[@]} -ne 0 ]; then
	printf '\nfailed:'; printf ' [%s]' "${failed[@]}"
	printf '\nFAIL\tgithub.com/meshd/meshd\t%ds\n' $((SECONDS - began))
	exit 1
fi
printf '\nok  \tgithub.com/meshd/meshd\t%ds\n' $((SECONDS - began))
