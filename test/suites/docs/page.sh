# shellcheck shell=bash
# Functions that run the blocks of the page $page as they stand, and compare their output with what the page shows. Each takes the anchor of a block.
# Source it after checks.sh, and define as_reader, which runs a command where the reader would. build/manual/output keeps what the blocks printed.
repo=$PWD
mkdir -p build/manual/output

# follow runs a block.
follow() { check "$page#$1" run_block 0 "$1"; }

# await repeats a block that changes nothing until it has the shown output. A reader is slower than a script.
await() { check "$page#$1" within run_block 0 "$1"; }

# fails runs a block that must fail.
fails() { check "$page#$1" run_block '[1-9]*' "$1"; }

# typing TEXT ANCHOR runs a block at a terminal, with a line of input.
# shellcheck disable=SC2016 # for the inner shell
typing() { check "$page#$2" run_block 0 "$2" bash -c 'printf "%b\n" "$0" | SHELL=/bin/bash script -qec "${*@Q}" /dev/null' "$1"; }

# serves runs a block that goes on until it is interrupted.
serves() { check "$page#$1" within run_block 124 "$1" timeout --signal INT --kill-after 10 3; }

# skip ANCHOR REASON names a block that cannot run in a test.
skip() { echo "skip  $page#$1: $2"; }

# run_block STATUS ANCHOR [WRAPPER...]
run_block() {
	local script status=0 output=$repo/build/manual/output/${page##*/}#$2 missing
	script=$("$repo/test/suites/docs/block.sh" "$page#$2") || return
	as_reader timeout --signal KILL 300 "${@:3}" bash -e -o pipefail -c "$script" >"$output" 2>&1 </dev/null || status=$?
	cat "$output"
	# shellcheck disable=SC2053 # a pattern
	[[ $status == $1 && $status != 137 ]] || { echo "exit status $status"; return 1; }
	missing=$("$repo/test/suites/docs/block.sh" "$page#$2" output | lasting_words | while read -r word; do grep -qF -- "$word" "$output" || echo "$word"; done)
	[ -z "$missing" ] || { echo "the output lacks these words of the manual: ${missing//$'\n'/ }"; return 1; }
}

# lasting_words prints the words of its input that are the same in each run: no numbers, IDs, times or omissions.
lasting_words() {
	sed -E 's/([Ll]ess than an?|[Aa]bout an?|[0-9]+) (second|minute|hour|day|week|month)s?//g' | tr -s '[:space:]' '\n' | sed -E '/[0-9]|\.\.\.|…|^$/d' | sort -u
}
