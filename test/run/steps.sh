# shellcheck shell=bash
# What test.sh and long.sh share. A step is a function step_NAME, and the comment above it describes it. Source this in the top directory, with $results
# set to a directory, which gets the log, the result and the outcomes of the tests of each step.
exec </dev/null
# Less garbage collection, as compilers, clients and engines are started thousands of times. Labs pass it on to their daemons.
export GOGC=${GOGC:-200} CGO_ENABLED=0
# The exit status of a step that cannot run on this machine.
skipped=77
# The commit from which the programs are built, with the changes of the working tree if it has any.
started_at=$(git describe --always --exclude '*' --dirty="+$(git diff HEAD | cksum | cut -c 1-6)")
# The suites whose tests start whole clusters. They get steps of their own, since only a few labs can run at once.
lab_suites=(./test/suites/{e2e,databases,churn,compose,tasknetwork,swarmapi,engineapi,swarmimport,dashboard})

describe_steps() { awk '/^step_[a-z0-9-]+\(\)/ { sub(/^step_/, ""); sub(/\(.*/, ""); printf "  %-14s %s\n", $0, about } { about = substr($0, 3) }' "$script"; }
all_steps() { describe_steps | awk '{print $1}'; }

check_names() {
	local name
	for name; do
		declare -F "step_$name" >/dev/null && continue
		[ "$name" = help ] || echo "There is no step $name. These are the steps:"
		describe_steps
		[ "$name" = help ]
		exit
	done
}

# step runs a step up to its first failed command, and records its result. Bash ignores set -e in a condition, so this must not be called in one.
step() {
	local from=$SECONDS result=FAIL outcomes=$results/$1.tests
	mkdir -p "$results"
	rm -f "$results/$1.result" "$outcomes"
	printf '\n=== %s\n' "$1"
	(set -e; "step_$1") 2>&1 | tee "$results/$1.log"
	case ${PIPESTATUS[0]} in 0) result=ok ;; "$skipped") result=SKIP ;; esac
	# go test passes if its pattern matches nothing, as after a test was renamed. That of $ARGS may be meant for one of several packages.
	if [ -z "${ARGS:-}" ] && grep -aP '^ok .*\[no tests to run\]' "$results/$1.log"; then result=FAIL; fi
	count_script "$1" $result
	echo "$result $((SECONDS - from)) $started_at${ARGS:+,narrowed}" >"$results/$1.result"
	printf -- '--- %s: %s (%ds)\n' "$result" "$1" $((SECONDS - from))
}

# count_script NAME RESULT counts a step as one test if it has no tests of Go, or has failed for another reason than those.
count_script() {
	local -A action=([ok]=pass [FAIL]=fail [SKIP]=skip)
	if [ ! -s "$outcomes" ] || { [ "$2" = FAIL ] && ! grep -q '"Action":"fail"' "$outcomes"; }; then
		printf '{"Package":"%s","Action":"%s","Reason":"see %s"}\n' "$1" "${action[$2]}" "$results/$1.log" >>"$outcomes"
	fi
}

# passed reports whether steps have passed on this revision, or with $RESUME on any.
passed() {
	local name result revision
	for name; do
		read -r result _ revision 2>/dev/null <"$results/$name.result" || return
		[[ $result == ok && (-n ${RESUME:-} || $revision == "$started_at") ]] || return
	done
}

# failures repeats where a log says what has failed, because CI may show only the end of the output. tally adds the errors of Go's tests.
failures() {
	printf '\n%s:\n' "$1"
	{
		grep -aE -m 2 -A 4 --no-group-separator '^(Read|Write|Previous read|Previous write) at 0x' "$1"
		grep -aE -m 3 -A 3 --no-group-separator '^FAIL  |^panic: |^fatal error: ' "$1"
		grep -aP -m 3 '^ *--- FAIL|^FAIL\t' "$1" || tail -n 8 "$1"
	} | cut -c 1-300
}

# summarize prints a table of the given steps, the longest first, and the numbers of tests. It fails if a step has failed or has no result.
summarize() {
	local name result seconds revision verdict=ok rows='' files=()
	for name; do
		read -r result seconds revision 2>/dev/null <"$results/$name.result" || result=missing seconds=0 revision=
		[[ $result == ok || $result == SKIP ]] || verdict=FAIL
		[ ! -e "$results/$name.tests" ] || files+=("$results/$name.tests")
		rows+=$(printf '%-14s %-7s %7d  %s' "$name" "$result" "$seconds" "$revision")$'\n'
	done
	printf '\nSTEP           RESULT  SECONDS  REVISION\n'
	printf %s "$rows" | sort -k 3,3nr
	printf '%-14s %-7s %7d\n' 'this run' $verdict $SECONDS
	for name in $(awk '$2 == "FAIL" { print $1 }' <<<"$rows"); do failures "$results/$name.log"; done
	bin/tally sum "${files[@]}" && [ $verdict = ok ]
}

# tests is go test without its cache. make lint runs vet. With all tools, labs run the engine in build/$engine, and TestCluster checks that it got
# that engine's storage driver.
tests() {
	local driver=overlayfs path=$PATH verbose=false
	[ "${engine:-}" != old-engine ] || driver=overlay2
	[ "$MESHD_TEST_SETUP" = basic ] || path=$PWD/build/${engine:-engine}:$PATH
	[[ " $* ${ARGS:-} " != *" -v "* ]] || verbose=true
	# shellcheck disable=SC2086 # words
	MESHD_TEST_STORAGE=$driver PATH=$path go test -json -count=1 -vet=off -timeout "${limit:-45m}" "$@" ${ARGS:-} | bin/tally -v=$verbose record "$outcomes"
}

# race_tests runs the short forms of tests with the race detector.
race_tests() { MESHD_TEST_LONG='' CGO_ENABLED=1 GORACE="atexit_sleep_ms=0 suppressions='$PWD/test/run/race.supp'" tests -race -short -ldflags='-s -w' "$@"; }

# without_labs lists packages, except for those whose tests start labs.
without_labs() { go list "$@" | grep -vxFf <(go list "${lab_suites[@]}"); }

# nothing_left compares the machine with $before. Processes that end with a delay have ten seconds.
nothing_left() {
	local deadline=$((SECONDS + 10)) left
	while left=$(comm -13 <(echo "$before") <(test/run/leftovers.sh)) && [ -n "$left" ]; do
		[ $SECONDS -lt $deadline ] || { printf 'left behind:\n%s\n' "$left"; return 1; }
		sleep 0.5
	done
}
