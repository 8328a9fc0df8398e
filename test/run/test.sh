#!/usr/bin/env bash
# Runs make test and make test-full. No test gets a second try, and no result comes from Go's cache. build/test keeps the logs.
#   test.sh basic                 the steps of make test
#   test.sh full                  the same, and then what they have left out
#   test.sh ci                    what CI runs after make test. It continues a make test that has passed on this revision
#   test.sh basic|full STEP...    only these; "help" lists them. $ARGS goes to go test
# A compiler takes all processors for minutes. So steps that compile never run beside tests that count lost packets or calls.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
script=test/run/test.sh results=build/test
. test/run/steps.sh

basic_steps=(units system cluster)
# The suite comes first, since it takes the longest.
data_plane=(./test/suites/dataplane ./overlay/... ./ipvs/... ./dns/...)

# installs what is missing, and compiles the programs and all tests
step_build() {
	build_programs
	GOGC=400 go list -export -test -deps ./... >/dev/null
}
# all packages outside of the data plane, with the simulation
step_units() { tests -p $(($(nproc) + 1)) $(without_labs ./... | grep -vxFf <(go list "${data_plane[@]}")); }
# the data plane, in the kernel
step_system() { tests -p "$(nproc)" "${data_plane[@]}"; }
# one real cluster of three nodes: overlay, names, virtual IP, ingress, an update and a power cut
step_cluster() { MESHD_TEST_SETUP=basic tests "${lab_suites[@]}"; }
# test-full: installs and builds engines, images, servers, a browser and the last release
step_tools() { GOGC=400 make --no-print-directory tools; }
# test-full: the tests of packages that need engines, servers or the last release
step_servers() { each_package_of_the_rest $(without_labs ./...); }
# test-full: whole clusters through the built binaries, with the upgrade from the last release
step_e2e() { rest_of ./test/suites/e2e -parallel 3; }
# test-full: the dashboard in Chromium
step_dashboard() { rest_of ./test/suites/dashboard; }
# test-full: the quick guides of the manual, or those in PAGES
step_guides() {
	test/suites/docs/lab.sh ${PAGES:-compose stacks volumes volume-backups http http-access traefik data-path api cluster-backups upgrades}
}
# test-full: real databases lose no write in faults
step_drills() { rest_of ./test/suites/databases -parallel 3; }
# test-full: projects behave as under Docker Compose, and move from it with their data
step_compose() { rest_of ./test/suites/compose; }
# test-full: what works in a plain container works in a task
step_network() { rest_of ./test/suites/tasknetwork; }
# test-full: the API responds as that of Docker Swarm
step_swarm() { rest_of ./test/suites/swarmapi; }
# test-full: all other requests get the same responses as from the engine
step_socket() { rest_of ./test/suites/engineapi; }
# test-full: updates lose no call
step_churn() { rest_of ./test/suites/churn; }
# test-full: the package is reproducible, and is installed, upgraded, removed and purged
step_packages() { test/suites/hosts/packages.sh; }
# test-full: types, tests and bundle of the dashboard's scripts
step_ui() { meshd/features/dashboard/ui/check.sh; }
# test-full: the data plane on Debian's kernels, and between two virtual machines
step_kernels() {
	test/programs/vm/run.sh test
	tests ./test/suites/dataplane -guests -run '^TestUnfixedKernel$'
}
# test-full: a whole cluster on a kernel with WireGuard, in a virtual machine
step_wireguard() { PATH=$PWD/build/engine:$PATH test/programs/vm/run.sh wireguard; }
# test-full: meshctl for macOS and Windows
step_portable() { GOGC=400 DIST=$results/dist cmd/packaging/build.sh darwin/arm64 windows/amd64; }
# CI: the part of the step tools that CI needs
step_ci-tools() { GOGC=400 make --no-print-directory ci-tools; }
# CI: the linters
step_lint() { GOGC=400 make --no-print-directory lint; }
# CI: the race detector, where goroutines share most
step_race() {
	# These mostly encode megabytes or walk through tables. Other steps run them, and the long run does with the detector.
	local slow='TasksWithLarge.*|(Log|Status|RequestElement)Limit|RequestSizeLimits|MaxMessage|MapEntries.*AreLimited|OfficialClient|Roles|RolesOnOtherPaths'
	slow+='|NoRouteShowsAnotherStack|NoFieldIsIgnored|LargeEntriesAreCompacted|ReportsFitRequests|MessageLimitForManyTasks'
	slow+='|ImagesTravelBetweenStores' # needs the engines of make test-full
	GOGC=400 race_tests -skip "^Test($slow)\$" -p $(($(nproc) * 2)) \
		./meshd/{membership,api,node,dataplane} ./meshd/features/{access,floating/...,alerts,web,web/proxy/...,web/certificates} ./dns \
		./orchestrator/{dispatcher/...,agent/runner/...,transport/rpc,consensus,admission/...,agent,logs/...,store,transport/tunnel,liveness}
}
# CI: the upgrade from the last release, of the step e2e
step_upgrade() { tests ./test/suites/e2e -run '^TestUpgradeLastRelease$'; }
# CI: with default settings, an update loses no request and PostgreSQL no write in a power cut; of the step drills
step_defaults() { tests ./test/suites/databases -run '^TestDefaults$'; }
# the steps leave nothing behind
step_leftovers() { nothing_left; }

# rest_of PACKAGE FLAG... runs the tests of a package that make test has left out, or all of them if this run did not begin with make test.
rest_of() {
	local pattern=.
	[ ! -e $results/left-out ] || pattern=$(awk -v package="$(go list "$1")" '$1 == package { print $2 }' $results/left-out)
	tests "$@" -run "${pattern:?make test has left out nothing of $1}"
}

# each_package_of_the_rest is rest_of for several packages at once. Each needs its own go test, since tests of two may have the same name.
each_package_of_the_rest() {
	[ -e $results/left-out ] || { tests "$@"; return; }
	export -f tests rest_of
	cut -d ' ' -f 1 $results/left-out | grep -xFf <(printf '%s\n' "$@") |
		results=$results outcomes=$outcomes xargs -n 1 -P $(($(nproc) + 1)) bash -o pipefail -c 'rest_of "$0"'
}

# lane STEP... runs steps one after the other, beside the other lanes. Linux shares processors between sessions first (sched(7), "autogroup"),
# so a lane needs a session of its own.
lane() {
	setsid env --default-signal "$script" --lane "$@" & # bash would have it ignore SIGINT
	ran+=("$@")
}

# build_programs installs and builds what the tests of make test need.
build_programs() {
	test/tools/setup.sh lab || echo "make test goes on, and skips the tests that need what is missing."
	GOGC=400 make --no-print-directory programs bin/tally
}

# set_up runs a step without which no test can run, and tells the tests what they have (basic or full); see test/support/need.
set_up() {
	export MESHD_TEST_SETUP=$1
	step "$2"
	grep -q '^ok ' "$results/$2.result" || exit
	ran+=("$2")
}

run_basic() {
	rm -rf $results
	set_up basic build
	lane units
	lane system cluster
	wait
}

# Labs wait for timers much of the time, so up to three run at once. With more, tasks wait for a processor for seconds and lose calls, whatever
# the cluster does. Churn has so many clients that it runs alone.
run_rest() {
	local name files=()
	set_up full tools
	for name in "${basic_steps[@]}"; do files+=("$results/$name.tests"); done
	bin/tally left-out "${files[@]}" >$results/left-out || exit
	lane ui portable packages
	wait
	lane e2e drills churn
	wait
	lane dashboard network socket
	lane guides compose swarm
	wait
	lane servers kernels wireguard
	wait
}

# Engine 29 has to be compiled, so CI's labs run that of Debian's testing suite, with the same image store.
run_ci() {
	export engine=debian-engine MESHD_TEST_SETUP=full
	lane ci-tools race
	lane lint ui
	wait
	lane upgrade
	lane defaults
	wait
	lane churn
	wait
}

run_steps() {
	local name setup=$1
	check_names "${@:2}"
	for name in "${@:2}"; do [[ " build ${basic_steps[*]} leftovers " == *" $name "* ]] || setup=full; done
	rm -rf $results
	export MESHD_TEST_SETUP=$setup
	if [ "$setup" = full ]; then step_tools; else build_programs; fi || exit
	for name in "${@:2}"; do step "$name"; ran+=("$name"); done
}

if [ "${1:-}" = --lane ]; then
	for name in "${@:2}"; do
		step "$name" | sed -u "/^$/d; s/^/$(printf '%-10s' "$name")/"
	done
	exit
fi

ran=() before=$(test/run/leftovers.sh)
trap 'for job in $(jobs -pr); do kill -- "-$job"; done' EXIT
case ${*:?usage: test.sh ci | basic|full [STEP...]} in
basic) run_basic ;;
full) run_basic; run_rest ;;
ci)
	if passed build "${basic_steps[@]}"; then ran=(build "${basic_steps[@]}"); else run_basic; fi
	run_ci
	;;
*) run_steps "$@" ;;
esac
step leftovers
summarize "${ran[@]}" leftovers
