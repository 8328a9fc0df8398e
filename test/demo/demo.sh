#!/usr/bin/env bash
# A demonstration on one machine: three nodes, the network between their containers, an app that goes from its source to HTTPS, and a
# power cut under requests. The exit status is 0 only if all responses were as expected. What is not shown goes to a log. prepare.sh
# has built what this script needs.
set -Eeuo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. test/demo/machine.sh
need_privileges

PATH=$PWD/bin:$PATH
export MESHD_LAB=${LAB:-lab}
export DOCKER_HOST=unix:///run/meshd/$MESHD_LAB/node1/meshd.sock
unset DOMAIN DOCKER_CONTEXT # the guestbook reads the first
# Arguments that select the lab in the commands that are printed.
for_lab='' name_lab=''
[ "$MESHD_LAB" = lab ] || for_lab="LAB=$MESHD_LAB " name_lab=" --name $MESHD_LAB"
# In a container, CONTAINER and CLEAN_UP say how the user reaches and removes it.
[ "$PWD" != /opt/meshd ] || : "${CONTAINER:=$HOSTNAME}" "${CLEAN_UP:=docker rm --force --volumes $HOSTNAME}"
clean_up=${CLEAN_UP:-${for_lab}make demo-down}
work=build/demo/$MESHD_LAB
log=$work/demo.log root=$work/root.pem app=$work/guestbook
rm -rf "$work"
mkdir -p "$work"
began=$SECONDS

bold='' plain=''
[ ! -t 1 ] || bold=$'\033[1m' plain=$'\033[0m'
say() { printf '\n%s[%3ds] %s%s\n' "$bold" $((SECONDS - began)) "$*" "$plain"; }
indent() { sed 's/^/    /'; }
fail() {
	tail -n 15 "$log" >&2
	printf '\ndemo: FAILED: %s\n  See %s, and "bin/meshctl lab logs%s node1". To clean up: %s\n' "$*" "$log" "$name_lab" "$clean_up" >&2
	exit 1
}
trap 'fail "at line $LINENO of test/demo/demo.sh"' ERR
trap 'fail "interrupted"' INT TERM

# logged runs a command with its output in the log. typed also prints the command, and shown prints its output too.
logged() { echo "\$ $*" >>"$log" && { "$@" >>"$log" 2>&1 || fail "$*"; }; }
typed() { echo "  \$ $*" && logged "$@"; }
shown() { echo "  \$ $*" && { "$@" 2>>"$log" | indent || fail "$*"; }; }

# listed COLUMNS COMMAND is shown for a short form of a table.
listed() { echo "  \$ ${*:2}" && { "${@:2}" --format "table $1" 2>>"$log" | indent || fail "${*:2}"; }; }

# outside runs a command on a machine that is not part of the cluster.
outside() { meshctl lab exec client -- "$@"; }
address() { meshctl lab ls --format "{{if eq .Name \"$1\"}}{{.Address}}{{end}}" | xargs; }

# within SECONDS COMMAND repeats a command until it succeeds, and prints its output.
within() {
	local deadline=$((SECONDS + $1)) out
	until out=$("${@:2}" 2>>"$log"); do
		[ $SECONDS -lt $deadline ] || return 1
		sleep 0.2
	done
	echo "$out"
}

create_cluster() {
	say "Create a cluster of three nodes, each with its own Docker Engine and meshd"
	name_missing_features | indent
	logged meshctl lab down
	typed meshctl lab up --nodes 3 --managers 3
	logged meshctl lab load build/sample.tar
	listed '{{.Hostname}}\t{{.Status}}\t{{.ManagerStatus}}' meshctl node ls
}

show_network() {
	local node client seen
	say "Start two services on an encrypted network that spans the nodes"
	typed meshctl compose -f test/demo/network.yaml up
	listed '{{.Name}}\t{{.Node}}' meshctl stack ps demo

	say "Follow a packet from a task of web to the name api, and send some"
	shown meshctl net trace demo_web.1 api:8080 | grep -v 'on network ingress'
	shown meshctl service exec demo_web.1 sample get -n 4 -field hostname http://api:8080/

	client=$(outside ip -br -4 address show dev eth0 | awk '{sub("/.*", "", $3); print $3}')
	say "Call the published port 8080 of each node from $client, a machine outside of the cluster"
	for node in node{1,2,3}; do
		seen=$(within 10 outside bin/sample get -field client "http://$(address $node):8080/") || fail "port 8080 of $node does not respond"
		echo "    $node: the task sees the client $seen"
		[ "$seen" = "$client" ] || fail "the task behind $node has not seen the client's real address"
	done
}

guestbook() { outside curl -fsS -m 5 --cacert "$root" --resolve "guestbook.internal:443:$(address "$1")" "${@:2}" https://guestbook.internal/; }

deploy_app() {
	local node page
	say "Build a Compose project from its source, with PostgreSQL and HTTPS, and without a registry"
	cp -r examples/guestbook "$app"
	echo "    python and postgres are stand-ins from this distribution's packages, since the lab cannot pull images."
	logged meshctl load --quiet --input build/guestbook/bases.tar
	od -An -N16 -tx1 /dev/urandom | tr -d ' ' >"$work/password"
	logged meshctl secret create guestbook-password "$work/password"
	typed meshctl compose -f "$app/compose.yaml" up
	within 60 meshctl http root >"$root" || fail "the cluster has no authority for certificates"
	within 60 guestbook node1 >/dev/null || fail "node1 does not serve https://guestbook.internal"
	logged guestbook node1 -d 'Nice place'
	for node in node{1,2,3}; do
		page=$(within 60 guestbook $node) || fail "$node does not serve https://guestbook.internal"
		echo "    https://guestbook.internal on $node: ${page//$'\n'/ / }"
		[ "$page" = $'Welcome to the Guestbook\nNice place' ] || fail "$node serves the wrong page"
	done

	# A first run must show no error that is none.
	page=$(meshctl node ps --filter desired-state=running --no-trunc --format '{{if .Error}}{{.Name}}: {{.Error}}{{end}}' node{1,2,3})
	[ -z "$page" ] || fail "tasks report errors: $page"
}

# runs_without NODE succeeds if the three tasks of web run on other nodes.
runs_without() {
	[ "$(meshctl service ps --filter desired-state=running --format '{{.Node}} {{.CurrentState}}' demo_web | grep -v "^$1 " | grep -c Running)" = 3 ]
}

# count_requests sums up the lines of sample probe. It fails if any of the last 50 requests has.
count_requests() {
	sort -n "$1" | awk '
		$3 == "fail" { failed++; line = NR }
		$3 == "ok" && $2 > slowest { slowest = $2 }
		END {
			printf "    %d requests: %d failed, and the slowest response took %.1f s\n", NR, failed, slowest / 1e6
			exit NR < line + 50
		}'
}

cut_power() {
	local victim=node3 probe input
	# The database is on one disk, so it would wait for its node.
	[ "$(meshctl service ps --filter desired-state=running --format '{{.Node}}' guestbook_db)" != node3 ] || victim=node2
	say "Cut the power of $victim, while a client sends 50 requests a second to web through node1"
	exec {input}> >(outside bin/sample probe -stdin -every 20ms -timeout 5s "http://$(address node1):8080/" >"$work/requests" 2>>"$log")
	probe=$!
	within 10 grep -q ' ok ' "$work/requests" >/dev/null || fail "the client gets no response"
	typed meshctl lab kill $victim
	within 60 runs_without $victim >/dev/null || fail "the task of $victim was not replaced"
	sleep 2 # requests after the recovery
	exec {input}>&-
	wait "$probe"
	listed '{{.Name}}\t{{.Node}}\t{{.CurrentState}}' meshctl service ps --filter desired-state=running demo_web
	count_requests "$work/requests" || fail "requests still fail after the power cut; see $work/requests"
	typed meshctl lab start $victim
	within 60 guestbook $victim >/dev/null || fail "$victim does not serve the guestbook again"
}

# while_lab_exists runs a command in the background, also after this script has ended. The open directory is that of this very lab.
while_lab_exists() {
	setsid bash -c '"$@" & while [ -e /proc/$$/fd/3/lab.json ]; do sleep 0.5; done; kill $!' bash "$@" \
		3<"/var/lib/meshd-lab/$MESHD_LAB" </dev/null >>"$log" 2>&1 &
}

is_free() { ! (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

open_links() {
	local port
	for port in $app_port $dashboard_port; do
		is_free "$port" || fail "port $port of this machine is taken; choose others: ${for_lab}make demo PORT=9480"
	done
	password=$(od -An -N8 -tx1 /dev/urandom | tr -d ' ')
	logged meshctl dashboard --dir "$work/dashboard" user add --role admin --password-file - admin <<<"$password"
	while_lab_exists meshctl dashboard --dir "$work/dashboard" --listen "127.0.0.1:$dashboard_port"
	while_lab_exists meshctl forward "$app_port:guestbook_web:8080"
	for port in $app_port $dashboard_port; do
		within 60 curl -fsS -m 5 --noproxy '*' "http://127.0.0.1:$port/" >/dev/null || fail "http://localhost:$port/ does not respond"
	done
}

suggest() {
	if [ -n "${CONTAINER:-}" ]; then
		echo "  docker exec -it $CONTAINER bash    # the other commands are for this shell"
	else
		echo "  export PATH=$PWD/bin:\$PATH"
		echo "  eval \"\$(meshctl lab env$name_lab node1)\"    # docker and meshctl use node1 from now on"
	fi
	cat <<END
  docker service ls
  docker service scale demo_web=6
  meshctl compose -f $app/compose.yaml up --build    # after a change in $app
  meshctl stack rollback guestbook    # undoes that change
  meshctl doctor
END
	[ -n "${CONTAINER:-}" ] || echo "  make build    # optimized programs, and restic, which backups of volumes need"
}

create_cluster
show_network
deploy_app
cut_power
open_links

say "Done. The log is $log. Commands to try:"
suggest
cat <<END
docs/lab.md shows how to run a project of your own. Clean up:
  $clean_up

${bold}Open these links in your browser:$plain
  the application  http://localhost:$app_port/
  the dashboard    http://localhost:$dashboard_port/    user admin, password $password
END
