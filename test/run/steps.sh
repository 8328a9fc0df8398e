# shellcheck shell=bash
# What run.sh and long.sh share. A step is a function step_NAME, and the comment above it describes it. Source this in the top directory, with $results
# set to a directory, which gets a log and a result for each step.
exec </dev/null
# Less garbage collection, as compilers, clients and engines are started thousands of times. Labs pass it on to their daemons.
export GOGC=${GOGC:-200} CGO_ENABLED=0
# The exit status of a step that cannot run on this machine.
skipped=77
# The commit from which the programs are built, with the changes of the working tree if it has any.
started_at=$(git describe --always --exclude '*' --dirty="+$(git diff HEAD | cksum | cut -c 1-6)")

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
	local from=$SECONDS result=FAIL
	rm -f "$results/$1.result"
	printf '\n=== %s\n' "$1"
	(set -e; "step_$1") 2>&1 | tee "$results/$1.log"
	case ${PIPESTATUS[0]} in 0) result=ok ;; "$skipped") result=SKIP ;; esac
	# go test passes if its pattern matches nothing, as after a test was renamed. That of $ARGS may be meant for one of several packages.
	if [ -z "${ARGS:-}" ] && grep -aP '^ok .*\[no tests to run\]' "$results/$1.log"; then result=FAIL; fi
	echo "$result $((SECONDS - from)) $started_at" >"$results/$1.result"
	printf -- '--- %s: %s (%ds)\n' "$result" "$1" $((SECONDS - from))
}

# failures repeats where a log says what has failed, because CI may show only the end of the output.
failures() {
	printf '\n%s:\n' "$1"
	{
		grep -aE -m 2 -A 4 --no-group-separator '^(Read|Write|Previous read|Previous write) at 0x' "$1"
		grep -aE -m 3 -A 3 --no-group-separator '^ *--- FAIL|^FAIL  |^panic: |^fatal error: ' <(grep -av '^ *time=' "$1") || tail -n 8 "$1"
		grep -aP -m 3 '^FAIL\t' "$1"
	} | cut -c 1-300
}

# summarize prints a table of the given steps, the longest first, and a line in the format of go test. It fails if a step has failed or has no result.
summarize() {
	local name result seconds revision verdict='ok  ' rows=''
	for name; do
		read -r result seconds revision 2>/dev/null <"$results/$name.result" || result=missing seconds=0 revision=
		[[ $result == ok || $result == SKIP ]] || verdict=FAIL
		rows+=$(printf '%-14s %-7s %7d  %s' "$name" "$result" "$seconds" "$revision")$'\n'
	done
	printf '\nSTEP           RESULT  SECONDS  REVISION\n'
	printf %s "$rows" | sort -k 3,3nr
	for name in $(awk '$2 == "FAIL" { print $1 }' <<<"$rows"); do failures "$results/$name.log"; done
	printf '\n%s\tgithub.com/meshd/meshd\t%ds\n' "$verdict" $SECONDS
	[ "$verdict" != FAIL ]
}

# tests is go test without its cache, on the engine in build/$engine. make lint runs vet. TestCluster checks that it got the engine's storage driver.
tests() {
	local driver=overlayfs
	[ "${engine:-}" != old-engine ] || driver=overlay2
	# shellcheck disable=SC2086 # words
	MESHD_TEST_STORAGE=$driver PATH=$PWD/build/${engine:-engine}:$PATH go test -count=1 -vet=off -timeout "${limit:-30m}" "$@" ${ARGS:-}
}

# race_tests runs the short forms of tests with the race detector.
race_tests() { MESHD_TEST_LONG='' CGO_ENABLED=1 GORACE="atexit_sleep_ms=0 suppressions='$PWD/test/run/race.supp'" tests -race -short -ldflags='-s -w' "$@"; }

# without_labs lists packages, except for those whose tests start labs.
without_labs() { go list "$@" | grep -vE '/test/(e2e|apps|churn|compose|migration|dashboard)'; }

# nothing_left compares the machine with $before. Processes that end with a delay have ten seconds.
nothing_left() {
	local deadline=$((SECONDS + 10)) left
	while left=$(comm -13 <(echo "$before") <(test/run/leftovers.sh)) && [ -n "$left" ]; do
		[ $SECONDS -lt $deadline ] || { printf 'left behind:\n%s\n' "$left"; return 1; }
		sleep 0.5
	done
}
