# shellcheck shell=bash
# Functions for scripts that run tests.

# tests runs a list of packages with the flags of go test. If a test fails, the whole top-level test runs once more, because one late
# packet on a busy machine should not hide the results of hundreds of tests. Such tests are listed in the file $FLAKY, if that is set. A test that fails twice
# is a failure, and so is a process that dies, because its remaining tests did not run. If NO_SKIPS is set, a skipped test is a failure, too.
tests() {
	local format=$1 packages=$2 report events dead skipped
	shift 2
	report=$(mktemp) events=$(mktemp)
	go run gotest.tools/gotestsum@v1.13.0 --format "$format" --rerun-fails=1 --rerun-fails-max-failures=10 \
		--rerun-fails-run-root-test --rerun-fails-report "$report" --jsonfile "$events" --packages "$packages" -- "$@"
	local status=$?
	cat "$report" >>"${FLAKY:-/dev/null}"
	dead=$(without_end "$events")
	skipped=${NO_SKIPS:+$(results skip "$events")}
	rm -f "$report" "$events"
	[ -z "$dead" ] || { printf 'the process died in these tests, and the tests after them did not run:\n%s\n' "$dead"; return 1; }
	[ -z "$skipped" ] || { printf 'these tests were skipped, but must run here:\n%s\n' "$skipped"; return 1; }
	return $status
}

# results prints the tests with the given result, from the events of go test.
results() {
	sed -nE 's/.*"Action":"'"$1"'","Package":"([^"]*)","Test":"([^"]*)".*/\1.\2/p' "$2"
}

# without_end prints the tests that started and have no result, from the events of go test.
without_end() {
	sed -nE 's/.*"Action":"(run|pass|fail|skip)","Package":"([^"]*)","Test":"([^"]*)".*/\1 \2.\3/p' "$1" |
		awk '{ open[$2] += $1 == "run" ? 1 : -1 } END { for (t in open) if (open[t] > 0) print t }'
}
