#!/usr/bin/env bash
# Runs the steps of make test. No test runs a second time, and no result comes from Go's cache. build/test keeps the logs.
#   run.sh            all steps but those that only CI adds
#   run.sh ci         all steps
#   run.sh STEP...    only these; "help" lists them. $ARGS goes to go test
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
script=test/run/test.sh results=build/test
. test/run/steps.sh

# light lists the packages whose tests can run at a low priority: they hold no locks of the kernel's network code, start no lab, and tolerate pauses.
light() {
	go list ./meshd ./certs/... ./cmd/... ./meshd/{access,api,backup,dashboard,observe,plan,problems,setup,web}/... ./orchestrator/... ./test/{arch,bench,compat,docs,forward,vulncheck}/... |
		grep -vE '/(meshctl/lab|api/(networks|system)|web/proxy|orchestrator/(admission|consensus|agent/runner(/netns)?|transport/[a-z]+))$'
}

# heavy lists the others. Those with the longest tests come first, so that none of them runs alone at the end.
heavy() {
	without_labs ./test/{dataplane,proxy} ./overlay ./ipvs/ebpf ./orchestrator/{consensus,admission,agent/runner} ./meshd/membership ./overlay/gossip ./orchestrator/transport/rpc ./meshd/web/proxy ./test/bench/scale ./... |
		grep -vxFf <(light)
}

# tests_except PATTERN is tests, and leaves those that match to make test-long. With $ARGS, the caller selects.
tests_except() { if [ -n "${ARGS:-}" ]; then tests "${@:2}"; else tests -skip "$@"; fi; }

# whole clusters through the built binaries, with the upgrade from the last release
step_e2e() {
	tests_except '^Test(Voting|Requests|BesideDockerSwarm|IPv6|Masking)$|^TestSequences$/^stacks|^TestNetworkCanBeSeen$/^doctor$' \
		-parallel 3 ./test/suites/e2e/...
}
# the dashboard in Chromium
step_dashboard() { tests ./test/suites/dashboard; }
# the quick guides of the manual, or those in PAGES
step_guides() {
	test/suites/docs/lab.sh ${PAGES:-compose stacks volumes volume-backups http http-access traefik data-path api backups upgrades}
}
# real databases lose no write in faults
step_drills() { tests_except '^Test(Transfers|Operator)$' -parallel 3 ./test/suites/apps; }
# projects behave as under Docker Compose, and move from it with their data
step_compose() { tests ./test/suites/compose; }
# updates lose no call
step_churn() { tests ./test/suites/churn; }
# packages that need the kernel or real time
step_system() { tests -p $(($(nproc) * 2)) $(heavy); }
# all other packages, with the promises to programs
step_units() { tests -p 2 $(light); }
# types, tests and bundle of the dashboard's scripts
step_ui() { meshd/dashboard/ui/check.sh; }
# the data plane on Debian's kernels, in virtual machines
step_kernels() { test/programs/vm/run.sh test; }
# the steps leave nothing behind
step_leftovers() { nothing_left; }
# CI adds: the linters
step_lint() { make --no-print-directory lint; }
# CI adds: the race detector, where goroutines share most
step_race() {
	# These mostly encode megabytes or walk through tables. Other steps run them, and the long run does with the detector.
	local slow='TasksWithLarge.*|(Log|Status|RequestElement)Limit|RequestSizeLimits|MaxMessage|MapEntries.*AreLimited|OfficialClient|Roles|RolesOnOtherPaths'
	slow+='|NoRouteShowsAnotherStack|NoFieldIsIgnored|LargeEntriesAreCompacted|ReportsFitRequests|MessageLimitForManyTasks'
	race_tests -skip "^Test($slow)\$" -p $(($(nproc) * 2)) \
		./meshd/{membership,api,api/users,node,dataplane,floating/...,notify} ./meshd/web/{proxy/...,redirect,certificates,secrets} ./dns \
		./orchestrator/{dispatcher/...,agent/runner/...,transport/rpc,consensus,admission/...,agent,logs/...,store,transport/tunnel,liveness}
}
# CI adds: meshctl for macOS and Windows
step_portable() { GOGC=400 DIST=$results/dist cmd/packaging/build.sh darwin/arm64 windows/amd64; }

# lane NICENESS STEP... runs steps one after the other, beside the other lanes. Linux shares processors between sessions first (sched(7), "autogroup"),
# so a lane needs a session of its own.
lane() {
	setsid nice -n "$1" env --default-signal "$script" --lane "$@" & # bash would have it ignore SIGINT
	ran+=("${@:2}")
}

# Labs wait for timers much of the time, so several run at once, and what tolerates pauses gets the rest of the processors.
run_all() {
	local first
	lane 10 ui ${1:+lint portable} units # units come last, since they can use all processors at the end
	lane 0 e2e dashboard
	first=$!
	lane 0 guides drills compose
	wait $first $!
	lane 0 churn # alone: a task that waits for a processor for seconds loses calls, whatever the cluster does
	wait $!
	lane 0 system kernels ${1:+race}
	wait
}

if [ "${1:-}" = --lane ]; then
	echo "$2" 2>/dev/null >/proc/self/autogroup
	for name in "${@:3}"; do
		echo "starting $name, with its log in $results/$name.log"
		output=$(step "$name") # in one piece
		echo "$output"
	done
	exit
fi

[ "$*" = ci ] || check_names "$@"
make --no-print-directory tools || exit
rm -rf "$results"
mkdir -p "$results"
SECONDS=0 before=$(test/run/leftovers.sh) ran=()
trap 'for job in $(jobs -pr); do kill -- "-$job"; done' EXIT
case $* in
'' | ci) run_all "$@" ;;
*) for name; do step "$name"; ran+=("$name"); done ;;
esac
step leftovers
summarize "${ran[@]}" leftovers
