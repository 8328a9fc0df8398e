#!/usr/bin/env bash
# Times meshctl compose up and meshctl stack deploy in turn, for a project of six services without changes. Both wait for the result.
#
#	test/suites/docs/lab.sh -- "$PWD/test/suites/compose/bench.sh"
set -euo pipefail
rounds=41

up() { meshctl compose -p one up --detach --wait; }
deploy() { meshctl stack deploy --detach=false -c compose.yaml two; }

# microseconds prints how long a command takes.
microseconds() {
	local start=${EPOCHREALTIME/[.,]/}
	"$1" >output 2>&1 || { cat output >&2; return 1; }
	echo $((${EPOCHREALTIME/[.,]/} - start))
}

# summarize TITLE EXPRESSION prints the median and the range of an expression over the rounds.
summarize() { awk "{print $2}" rounds | sort -g | awk -v title="$1" '{v[NR] = $1} END {printf "%-18s %.2f (%.2f-%.2f)\n", title, v[(NR + 1) / 2], v[1], v[NR]}'; }

{
	echo services:
	printf '  %s: {image: "registry.example.com/shop/web:1.0", restart: always}\n' web{1..6}
} >compose.yaml
for command in up deploy; do microseconds "$command"; done >/dev/null
for _ in $(seq "$rounds"); do
	microseconds up
	microseconds deploy
done | paste - - >rounds
summarize "compose up, ms" "\$1 / 1000"
summarize "stack deploy, ms" "\$2 / 1000"
summarize ratio "\$1 / \$2"
