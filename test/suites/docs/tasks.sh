# shellcheck shell=bash
# Functions with which guides check the tasks of a service.

# running SERVICE FIELD prints a column of "service ps", such as ID, Node or Image, for each running task.
running() { meshctl service ps --format "{{.$2}} {{.CurrentState}}" "$1" | awk '$2 == "Running" {print $1}' | sort; }

# runs SERVICE COUNT FIELD PATTERN checks that a service has so many running tasks, and that the field of each matches.
runs() { running "$1" "$3" | awk -v count="$2" -v pattern="$4" '{print} $0 !~ pattern {wrong = 1} END {exit wrong || NR != count}'; }

# prints TEXT COMMAND checks that a command succeeds with exactly this output.
prints() {
	local output
	output=$("${@:2}") && diff <(echo "$1") <(echo "$output")
}

# mentions PATTERN COMMAND checks that a command succeeds, and that its output or its errors match a pattern, which may span lines.
mentions() { exits_with 0 "$@"; }

# exits_with STATUS PATTERN COMMAND is mentions for any exit status.
exits_with() {
	local output status=0
	output=$("${@:3}" 2>&1) || status=$?
	echo "$output"
	[[ $status == "$1" && $output =~ $2 ]]
}
