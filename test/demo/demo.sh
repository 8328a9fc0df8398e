#!/usr/bin/env bash
# A demonstration on one machine: three nodes, a cluster with three managers, two services on an overlay network, a published port, an app
# that goes from a change of its source to all nodes with one command, and the voting app over HTTPS.
# The exit status is 0 only if all requests to the services were answered as expected.
set -Eeuo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
unset MAKEFLAGS MAKELEVEL
# Debugging information and inlining take a third of the compiler's time. make build includes both.
GOFLAGS="$(go env GOFLAGS) '-gcflags=all=-dwarf=false -l'"
export GOFLAGS
test/demo/prepare.sh

PATH=$PWD/bin:$PATH
lab=${LAB:-lab}
# Arguments that select the lab in the commands that are printed.
for_lab='' name_lab=''
[ "$lab" = lab ] || for_lab="LAB=$lab " name_lab=" --name $lab"
unset DOMAIN # the examples read it
port=8080
host=web.example.com
began=$SECONDS

bold='' plain=''
[ ! -t 1 ] || bold=$'\033[1m' plain=$'\033[0m'
say()  { printf '\n%s[%3ds] %s%s\n' "$bold" $((SECONDS - began)) "$*" "$plain"; }
fail() { printf '\ndemo: FAILED: %s\n  See the logs: bin/meshctl lab logs --name %s node1 (node2, node3). To clean up: %smake demo-down\n' "$*" "$lab" "$for_lab" >&2; exit 1; }
trap 'fail "at line $LINENO of test/demo/demo.sh"' ERR
trap 'fail "interrupted"' INT TERM
mesh() { meshctl --host "unix:///run/meshd/$lab/node1/meshd.sock" "$@"; }
each_node() { meshctl lab ls --name "$lab" --format '{{.Name}} {{.Address}}'; }

# within SECONDS COMMAND: repeats the command until it succeeds, and prints its last output if it never does.
within() {
	local deadline=$((SECONDS + $1)) out
	shift
	until out=$("$@" 2>&1); do
		[ $SECONDS -lt $deadline ] || { printf '%s\n' "$out" >&2; return 1; }
		sleep 0.2
	done
	[ -z "$out" ] || printf "%s\n" "$out"
}

# all_run SERVICE N: succeeds if all N tasks of the service run.
all_run() { [ "$(mesh service ls --filter "name=$1" --format '{{.Replicas}}')" = "$2/$2" ] || { mesh service ps "$1" --no-trunc; return 1; }; }

# task_of SERVICE: prints socket, container and node of one task.
task_of() {
	local name container nodes
	nodes=$(each_node) # not a pipe: the loop may end early, and the writer would fail
	while read -r name _; do
		container=$(meshctl --host "unix:///run/meshd/$lab/$name/meshd.sock" ps -q --filter "label=com.docker.swarm.service.name=$1")
		container=${container%%$'\n'*}
		[ -z "$container" ] || { echo "unix:///run/meshd/$lab/$name/meshd.sock $container $name"; return; }
	done <<<"$nodes"
	return 1
}

# The last app is built meanwhile, since the cluster often waits.
set -m # a process group, to end the compiler if the demo fails
nice make -s voting-images </dev/null >/dev/null &
set +m
builder=$! root=$(mktemp)
trap 'kill -- "-$builder" 2>/dev/null || true; rm -f "$root"' EXIT

say "Create three nodes, each with its own Docker Engine and meshd, and a cluster in which all are managers"
former=$(meshctl lab down --name "$lab" 2>&1) || fail "the lab of an earlier run could not be removed: $former"
meshctl lab up --name "$lab" --nodes 3 --managers 3 || fail "the lab could not be created"

say "Load the sample image, which is built without a registry, into every engine"
meshctl lab load --name "$lab" build/sample.tar || fail "the image could not be loaded"

say "Create an overlay network and two services on it"
mesh network create --driver overlay demo >/dev/null || fail "network create"
mesh service create --detach --name api --network demo --replicas 2 meshd/sample:latest >/dev/null || fail "service create api"
mesh service create --detach --name web --network demo --replicas 3 --publish "$port:8080" --label "mesh.http.host=$host" meshd/sample:latest >/dev/null || fail "service create web"
within 60 all_run api 2 >/dev/null || fail "the tasks of service api do not run"
within 60 all_run web 3 >/dev/null || fail "the tasks of service web do not run"

say "List nodes, services and tasks"
mesh node ls
echo
mesh service ls
echo
mesh service ps api web

say "Call the published port $port on every node from a machine outside of the cluster"
client=$(meshctl lab exec --name "$lab" client -- ip -br -4 address show dev eth0 | awk '{sub("/.*", "", $3); print $3}')
while read -r node address; do
	echo "-- http://$address:$port ($node)"
	answer=$(within 10 meshctl lab exec --name "$lab" client -- bin/sample get "http://$address:$port/?text") || fail "no response from port $port of $node"
	sed 's/^/   /' <<<"$answer"
	grep -qx "client $client" <<<"$answer" || fail "the task that responded on $node did not see the client's real address, $client"
done < <(each_node)

say "Call https://$host on every node; the lab's own authority has issued the certificate"
mesh_root() { mesh http root >"$root"; }
within 60 mesh_root || fail "the swarm has no authority for certificates"
while read -r node address; do
	answer=$(within 60 meshctl lab exec --name "$lab" client -- curl -sS -m 5 --cacert "$root" --resolve "$host:443:$address" "https://$host/?text") || fail "$node does not serve https://$host"
	echo "-- $node: $(head -n 1 <<<"$answer")"
done < <(each_node)

say "Call service api by its name from a container of web"
read -r socket container node < <(task_of web) || fail "web has no container"
echo "-- sample lookup api; sample get http://api:8080 (in container $container on $node)"
within 10 meshctl --host "$socket" exec "$container" sample lookup api | sed 's/^/   /' || fail "the name api cannot be resolved"
within 10 meshctl --host "$socket" exec "$container" sample get 'http://api:8080/?text' | sed 's/^/   /' || fail "service api does not respond"

nodes=$(each_node)
read -r _ first <<<"$nodes"

say "Build examples/guestbook from its source and deploy it, without a registry; only node1 gets the images of Python and PostgreSQL"
app=build/demo/$lab
rm -rf "$app"
mkdir -p build/demo
cp -r examples/guestbook "$app"
mesh load --quiet --input build/guestbook/bases.tar || fail "build/guestbook/bases.tar could not be loaded"
od -An -N16 -tx1 /dev/urandom | tr -d ' ' | mesh secret create guestbook-password - >/dev/null || fail "secret create"
deploy=(stack deploy --build -c "$app/compose.yaml" guestbook)
shown() { echo "-- meshctl $*" && mesh "$@"; }
guestbook() { meshctl lab exec --name "$lab" client -- curl -fsS -m 5 --cacert "$root" --resolve "guestbook.internal:443:$1" "${@:2}" https://guestbook.internal/; }

# all_serve PATTERN: checks the page on every node.
all_serve() {
	while read -r node address; do
		answer=$(within 60 guestbook "$address") || fail "$node does not serve https://guestbook.internal"
		echo "-- $node: ${answer//$'\n'/ / }"
		[[ $answer =~ $1 ]] || fail "$node serves the wrong version of the guestbook"
	done <<<"$nodes"
}

shown "${deploy[@]}" || fail "the guestbook could not be deployed"
all_serve '^Welcome to the Guestbook$'
guestbook "$first" -d 'Nice place' >/dev/null || fail "the guestbook takes no entry"

say "Change its code, its schema and its config, and run the same command"
sed -i 's/SELECT message/SELECT message, day/' "$app/app.py"
echo 'ALTER TABLE entries ADD day date DEFAULT current_date;' >"$app/migrations/002-day.sql"
sed -i 's/Guestbook/Harbour Inn/' "$app/settings.ini"
diff -rN -U 0 examples/guestbook "$app" | grep '^[-+][^-]' | cut -f 1 || true
shown "${deploy[@]}" || fail "the change could not be deployed"
all_serve '^Welcome to the Harbour Inn.Nice place \| [0-9-]+$'
shown stack history guestbook

say "Deploy the stack of examples/voting, and vote at https://vote.voting.internal"
wait "$builder" || fail "the images of the voting app could not be built"
for image in app databases; do mesh load --quiet --input "build/voting/$image.tar" || fail "build/voting/$image.tar could not be loaded"; done
mesh node update --label-add data=here node1 >/dev/null || fail "node update"
od -An -N16 -tx1 /dev/urandom | tr -d ' ' | mesh secret create voting-password - >/dev/null || fail "secret create"
mesh stack deploy --detach --compose-file examples/voting/stack.yaml voting || fail "stack deploy"
voting() {
	local site=$1.voting.internal
	shift
	meshctl lab exec --name "$lab" client -- curl -fsS -m 5 --cacert "$root" --resolve "$site:443:$first" "$@" "https://$site/"
}
counted() { voting result | grep '^a=[1-9]'; }
within 120 voting vote -d vote=a >/dev/null || fail "https://vote.voting.internal takes no vote"
echo "-- https://result.voting.internal"
within 120 counted | sed 's/^/   /' || fail "https://result.voting.internal does not count the vote"

# A first run must show no error that is none.
errors=$(mesh node ps --filter desired-state=running --no-trunc --format '{{if .Error}}{{.Name}}: {{.Error}}{{end}}' node1 node2 node3)
[ -z "$errors" ] || fail "tasks report errors: $errors"

say "Done. Commands to try:"
cat <<END
  export PATH=$PWD/bin:\$PATH
  eval "\$(meshctl lab env$name_lab node1)"    # docker and meshctl use node1 from now on
  meshctl node ls
  docker service ps web
  docker service scale web=6
  ip netns exec $lab-client curl -s '$first:$port/?text'    # from outside of the cluster
  meshctl http ls    # host names and certificates
  meshctl stack rollback guestbook    # the earlier code and config
  meshctl stack deploy --build -c $app/compose.yaml guestbook    # after a change in $app
  meshctl lab kill$name_lab node3    # power failure; then run docker service ps web again
  meshctl lab logs$name_lab node1
  make build    # optimized programs, and restic, which backups of volumes need
Clean up:
  ${for_lab}make demo-down
END
