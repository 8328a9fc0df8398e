#!/usr/bin/env bash
# Runs all that make test-full leaves out, which takes most of a day on an idle machine. It goes on after a failure, and build/long keeps the logs and the results.
#   long.sh            the steps that have not passed on this revision; with RESUME=1, on any revision
#   long.sh STEP...    only these, whatever their last result; "help" lists them. $ARGS goes to go test
# With SHORT=1, every step runs with few seeds and repetitions, and build/long/short keeps the results.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
script=test/run/long.sh results=build/long limit=3h
. test/run/steps.sh
export MESHD_TEST_LONG=1 MESHD_TEST_SETUP=full
[ -z "${SHORT:-}" ] || MESHD_TEST_LONG=short results+=/short

# size SHORT FULL prints the value for this form of the run.
size() { if [ -n "${SHORT:-}" ]; then echo "$1"; else echo "$2"; fi; }

need() { make --no-print-directory "$@"; }
e2e() { tests ./test/suites/e2e -v -parallel 1 -run "^Test($1)\$" "${@:2}"; }

# measure runs a benchmark with the garbage collection that users have, instead of that of steps.sh.
measure() { GOGC=100 "$@"; }

# conda PROGRAM DIRECTORY prints the path of a program from conda-forge.
conda() {
	[ -x "$2/bin/$1" ] || micromamba create -q -y -p "$PWD/$2" -c conda-forge "$1" >&2 || return
	echo "$PWD/$2/bin/$1"
}

# all guides of the manual, or those in PAGES
step_guides() { test/suites/docs/lab.sh ${PAGES:-}; }
# all packages without labs, with their repetitions
step_units() {
	need bin/vm
	tests -p "$(nproc)" $(without_labs ./...)
}
# all end-to-end tests with their repetitions, and upgrades from earlier releases
step_e2e() { tests -p 1 -parallel 2 ./test/suites/e2e/... ./test/suites/dashboard ./test/suites/swarmimport; }
# clusters on Engine 20.10 and on that of Debian's testing suite
step_engines() {
	for engine in old-engine debian-engine; do tests -parallel 2 ./test/suites/e2e -run '^Test(Cluster|Names|Ports|WaysOut)$'; done
}
# the data plane and a lab on Linux 6.12, 6.1 and 5.10
step_kernels() { CI=1 test/programs/vm/run.sh long; }
# the data plane between two machines, with pairs of kernels, network cards, paths and processors
step_hardware() {
	need bin/vm
	tests ./test/suites/dataplane -v -guests -run '^TestMachines$'
}
# two machines with arm64 install the package and serve an application
step_arm64() { tests ./test/suites/arm64 -v -guests; }
# the whole control plane with the race detector
step_race() {
	race_tests ./meshd/... ./orchestrator/... ./certs/... ./dns/...
	race_tests -short=false ./orchestrator/{agent/runner/...,volumes/...}
}
# the end-to-end tests with daemons that detect data races
step_race-e2e() { MESHD_TEST_LONG='' test/suites/e2e/race.sh ${ARGS:-}; }
# clusters and elections in virtual time, with hundreds of seeds
step_simulations() {
	tests ./meshd -run 'TestClusterUnderRandomActions|TestLinearisable|TestTiredOperator' -sim.seed 100 -sim.steps 300 \
		-sim.seeds "$(size 2 50)" -linear.seeds "$(size 10 500)" -operator.seeds "$(size 5 200)"
	tests ./meshd -run TestManagersUnderFaults -sim.seed 100 -managers.seeds "$(size 10 100)"
	tests ./meshd -run TestNothingCrossesStacks
	tests ./orchestrator/leader -run TestPlacementAfterOutages
	tests ./overlay/floating/elect -elect.seeds "$(size 5 100)"
}
# no client loses or splits data with default settings, for 100 seeds
step_data() { e2e Data -e2e.data-seeds="$(size 12 100)"; }
# generated sites behind routers form one encrypted mesh
step_sites() { e2e Sites -e2e.sites.seeds="$(size 2 50)"; }
# databases through 200 faults, transfers through power cuts, and 60 mistakes of an operator
step_drills() {
	test/tools/setup.sh disks
	tests ./test/suites/databases -v -skip 'Absence|Blackout|Machines|Troubles|Results|Primary|Recipes' \
		-apps.faults="$(size 15 200)" -apps.every-cut="$(size false true)" -apps.steps="$(size 8 60)"
}
# the name of a database follows its primary through 50 faults of PostgreSQL and 14 of Redis
step_primary() {
	need build/apps/patroni.tar
	tests ./test/suites/databases -v -parallel "$(size 3 1)" -run 'Primary|Recipes' -apps.failovers="$(size 14 0)"
}
# a database keeps one writer and its data while machines are cloned, rolled back and renumbered 100 times
step_machines() { tests ./test/suites/databases -v -parallel 2 -run Machines -apps.changes="$(size 13 50)"; }
# problems tell of 60 random troubles, and all agree on the results of random deploys
step_troubles() { tests ./test/suites/databases -v -parallel 7 -run 'Troubles|Results' -apps.troubles="$(size 7 60)"; }
# no call fails while meshd is away, for 50 seeds and up to ten minutes
step_absence() { tests ./test/suites/databases -v -parallel 4 -run Absence; }
# a whole cluster loses power, and its disks lose what was not synced
step_blackout() {
	test/tools/setup.sh disks
	tests ./test/suites/databases -v -run Blackout
}
# volumes on disks that fill up or lose unsynced data, and transfers on a slow link
step_disks() {
	test/tools/setup.sh disks
	tests ./meshd/features/volumes/disk -disk.loop
	e2e FullDisk -e2e.full-disk
	tests ./meshd/features/volumes/mirror -run TestRandomChanges -mirror.seeds "$(size 3 50)"
	tests ./orchestrator/transport/bulk -run TestSlowLink -v -link.mbit=10 -link.flows=4
}
# each kind of trouble gives one problem, one message and one all-clear, and ten minutes of routine work give none
step_problems() { e2e 'Troubles|Routine' -parallel 2 -e2e.troubles -e2e.routine="$(size 2m 10m)"; }
# the guestbook and its database sleep and wake 100 times, or ROUNDS, through power cuts and elections
step_sleep() { e2e SleepDrill -e2e.sleeps="${ROUNDS:-$(size 5 100)}"; }
# half an hour of random changes loses no request
step_churn() { tests ./test/suites/churn -churn.time="$(size 2m 10m)" -churn.seeds="$(size 1 3)"; }
# nothing keeps growing in two hours of deploys, jobs, wakes and backups
step_soak() { e2e Soak -e2e.soak -e2e.soak-time="$(size 30m 2h)" -e2e.soak-round="$(size 10s 45s)"; }
# all pairs of calls without a pause, and 50 updates behind the HTTP proxy and under gRPC calls
step_updates() {
	MESHD_TEST_ROUNDS=${ROUNDS:-$(size 2 40)} e2e 'Sequences|HTTP|Requests' -e2e.updates="$(size 3 50)" -e2e.scaledowns="$(size 2 20)"
}
# builds and pulls while registries stall and nodes lose power
step_images() { e2e 'Voting|ImageFaults|Source' -e2e.rollouts="$(size 3 20)" -e2e.slow-registry -e2e.image-faults -e2e.source; }
# real packets obey random rules in all setups, also through faults and 50 updates
step_policy() {
	tests ./test/suites/dataplane -run '^TestPolicy$' -policy.seeds "$(size 2 30)"
	e2e 'Policy|PolicyFaults' -e2e.policy-faults -e2e.policy-updates "$(size 3 50)"
}
# entries of connections live as long as their sockets, for 100 seeds and in two hours of abandoned connections
step_connections() {
	tests ./test/suites/dataplane -v -run '^Test(EntriesLiveAsLongAsSockets|TableAgainstConntrack)$' -soak.time="$(size 5m 2h)"
}
# floating addresses through moves, power cuts and partitions, with both drivers
step_addresses() {
	e2e Entry -e2e.entry-faults
	e2e Entry -e2e.entry-faults -e2e.entry-bridge node2,node3
}
# an hour of encrypted traffic while keys change
step_keys() { tests ./test/suites/e2e -v -run TestNetworkCanBeSeen/encryption -e2e.rotating="$(size 3m 1h)"; }
# a year of certificate renewals with faults
step_renewals() { tests ./meshd/features/web/certificates -run TestYear -certificates.day=500ms; }
# mail arrives at a real server
step_messages() {
	conda mailpit build/mailpit
	tests ./meshd/features/alerts/send -mailpit
}
# people log in at Glewlwyd, and at imitations of all issuers in the manual
step_sso() {
	need build/glewlwyd/usr/bin/glewlwyd
	tests ./meshd/features/access/sso -run TestGlewlwyd -glewlwyd "$PWD/build/glewlwyd"
	tests ./test/suites/issuers
}
# the HTTP proxy passes each case of h2spec that Go's own server passes
step_h2spec() {
	need build/h2spec/h2spec
	tests ./meshd/features/web/proxy -run TestH2spec -h2spec "$PWD/build/h2spec/h2spec"
}
# both ends of 100,000 random exchanges see the same with and without the HTTP proxy
step_exchanges() { tests ./test/suites/proxy; }
# labels mean the same as in a real Traefik (or TRAEFIK), and HTTPS moves from it without a lost request
step_traefik() {
	TRAEFIK=${TRAEFIK:-$(conda traefik build/bench/conda)}
	tests ./meshd/features/web/proxy -run 'TestLabels.*Traefik' -traefik.compare="$TRAEFIK"
	test/suites/swarmimport/traefik.sh
	MODE=host test/suites/swarmimport/traefik.sh
}
# containers are the same as from a real Docker Compose (or COMPOSE)
step_compose() {
	COMPOSE=${COMPOSE:-$(conda docker-compose build/compose)}
	test/suites/compose/compare.sh "$COMPOSE"
}
# 100 random projects behave as under Docker Compose, and real applications move from it and back
step_projects() {
	need compose-images
	tests ./test/suites/compose/... -p 1 -v
}
# 10,000 cases have the same result in a task as in a plain container
step_network() { tests ./test/suites/tasknetwork -v -run LikeDocker -network.scenes="$(size 13 0)"; }
# 1,500 generated chains DOCKER-USER against a container of Docker
step_rules() { tests ./test/suites/tasknetwork -v -run DifferingRules -network.rules="$(size 100 1500)"; }
# an hour beside busy processors, with 1 % of loss, opens no problem
step_links() { tests ./test/suites/e2e -v -run BusyNodes -links.busy="$(size 2 60)m"; }
# 100 sequences of calls get the same responses as from Docker Swarm
step_swarm() { tests ./test/suites/swarmapi -v; }
# 10,000 requests get the same responses as from the engine, in versions 29 and 20.10
step_socket() { tests ./test/suites/engineapi -v -socket.requests="$(size 500 5000)"; }
# a service moves from Docker's routing mesh without a lost call; NODES=2 is quicker
step_migration() {
	need bin/vm
	# On the real clock, Docker's gossip takes its slow nodes for dead, and its own routing mesh loses calls.
	bin/vm -kernel 6.12 -processors 1 -icount -memory 4096 -timeout 40m test/suites/swarmimport/ingress.sh ${NODES:-}
}
# Debian machines with ufw, firewalld and the like, or those in HOSTS
step_hosts() { test/suites/hosts/run.sh ${HOSTS:-$(size 'ufw nat' '')}; }
# setup, join, upgrade and undo on Debian machines, also beside a Docker swarm
step_setup() {
	test/suites/hosts/setup.sh
	test/suites/hosts/beside.sh
}
# a signed release is installed and upgraded with apt, and serves the whole tutorial from a laptop, over ssh
step_tutorial() { test/suites/hosts/release.sh; }
# Ansible installs three machines and deploys a stack, and its second run changes nothing
step_ansible() { test/suites/hosts/ansible.sh; }
# make demo and make test-full, or GOALS, in a clone on a minimal Debian 13
step_fresh() { env -u STEP -u SHORT -u MESHD_TEST_LONG -u MESHD_TEST_SETUP test/run/fresh.sh make ${GOALS:-demo demo-down $(size test test-full)}; }
# make demo for a user who has only Docker, and make test in its image; then again with cgroup v2
step_container() { test/demo/check.sh && GOALS='' test/demo/check.sh v2; }
# each fuzzer for two minutes, or FUZZTIME
step_fuzz() { FUZZTIME=${FUZZTIME:-$(size 10s 2m)} test/run/fuzz.sh; }
# known vulnerabilities; skipped without the public database
step_vulncheck() {
	local said
	said=$(test/suites/vulncheck/run.sh 2>&1 | tee /dev/stderr) && return
	[[ $said == *'cannot be reached'* ]] && return $skipped
}
# a thousand simulated nodes, against the last release
step_scale() { measure go run ./test/bench -rounds "${ROUNDS:-$(size 4 8)}" -base "$(test/tools/build-revision.sh "$(cat test/last-release)" ./test/bench/scale)" scale ${ARGS:-}; }
# services and the network, against the last release and Docker Swarm
step_speed() { PATH=$PWD/build/engine:$PATH measure need -k ROUNDS="${ROUNDS:-$(size 4 8)}" bench bench-net bench-swarm; }
# a floating address stays for an hour while all processors are busy
step_steady() { need bench-steady MINUTES="$(size 3 60)"; }
# the steps leave nothing behind
step_leftovers() { nothing_left; }

check_names "$@"
need tools || exit
# A step that was narrowed must not count as passed in a later run.
[ -z "${ARGS:-}${PAGES:-}${HOSTS:-}${NODES:-}${GOALS:-}${FUZZ:-}${FUZZTIME:-}${ROUNDS:-}${BASE:-}" ] || results+=/partial
before=$(test/run/leftovers.sh) names=${*:-$(all_steps | grep -vx leftovers)}
trap 'exit 130' INT
for name in $names; do
	if [ $# -gt 0 ] || ! passed "$name"; then step "$name"; fi
done
step leftovers
summarize $names leftovers
