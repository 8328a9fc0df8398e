#!/usr/bin/env bash
# Records what a release stores, with its own programs, in testdata/releases/RELEASE.tar.gz. It needs root, make build, jq and python3.
#
#	test/suites/compat/record.sh 0.8 a2d5a027
#
# With a third argument, the cluster begins with that revision, and its level is held there. The file's name then ends with that level.
# Give each new kind of stored data a line in populate. Never record a release again: the file stands for the disks of its users.
#
# The archive has:
#
#	revision              the commit of the programs
#	time                  when the nodes were stopped
#	answers               lines with a path of the manager's API and its response, from just before
#	node1/, node2/        the manager and the worker: meshd/ is the state directory, and docker/volumes/ has the engine's volumes
#	unlock-key            if the manager is locked
#	swarm.backup(.age)    a backup, also with a passphrase
#	target/               the backups of volumes
#	meshctl/              a credential, a login, and the dashboard's users and certificate
#	printed/              the output of some commands
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

release=${1:?usage: $0 RELEASE REVISION [HELD_REVISION]} revision=${2:?} held=${3:-}
programs=$(test/tools/build-revision.sh "$revision" ./cmd/meshctl)
first=$(test/tools/build-revision.sh "${held:-$revision}")
root=$PWD lab=record-$$ image=meshd/sample:latest password='correct horse battery'
run=/run/meshd/$lab disks=/var/lib/meshd-lab/$lab
work=$(mktemp -d) helpers=()
out=$work/out
mkdir -p "$out"/{meshctl,printed}
export DOCKER_HOST=unix://$run/node1/meshd.sock DOCKER_CONFIG=$work/docker
trap 'kill "${helpers[@]}" 2>/dev/null || true; lab down; rm -rf "$work"' EXIT
trap 'echo "line $LINENO has failed: $BASH_COMMAND" >&2' ERR
set -o errtrace

lab() { "$root/bin/meshctl" lab "$1" --name "$lab" "${@:2}"; }
meshctl() { "$programs/meshctl" "$@"; }
get() { curl -fs --unix-socket "$run/node1/meshd.sock" "http://meshd$1"; }
address() { lab ls --format '{{.Name}} {{.Address}}' | sed -n "s/^$1 //p"; }
since() { printf '%s\n' "$1" "$release" | sort -CV; }
create() { docker service create --detach --quiet --no-resolve-image --stop-signal SIGKILL --name "$@"; }
await() {
	for _ in {1..120}; do "$@" >/dev/null && return; sleep 0.5; done
	echo "timeout: $*" >&2
	get /tasks | jq -c '.[] | [.ServiceID, .DesiredState, .Status.State, .Status.Err]' >&2
	return 1
}
settled() {
	get /nodes | jq -e 'all(.Status.State == "ready")' &&
		get '/services?status=true' | jq -e 'all(.Spec.Mode.ReplicatedJob or (.ServiceStatus | .RunningTasks == .DesiredTasks))' &&
		get /tasks | jq -e 'all(.DesiredState == .Status.State or (.Status.State | IN("complete", "failed")))'
}
daemon_pid() { pgrep -f -- "^[^ ]*/meshd --socket $run/$1/meshd.sock"; }
has_ended() { ! daemon_pid "$1"; }
stop_daemon() { kill "$(daemon_pid "$1")" && await has_ended "$1"; }

start() {
	ln -s "$first/meshd" "$work/meshd"
	MESHD=$work/meshd lab up --nodes 3 --managers 1
	lab load build/sample.tar
	if [ -n "$held" ]; then
		get /swarm >"$work/swarm" # 0.2 has no command for this
		jq '.Spec | .Labels["mesh.hold-level"] = "administrator"' "$work/swarm" | curl -fsS --unix-socket "$run/node1/meshd.sock" \
			--json @- "http://meshd/swarm/update?version=$(jq .Version.Index "$work/swarm")"
		ln -sf "$programs/meshd" "$work/meshd"
		for node in node1 node2; do stop_daemon $node && lab start $node; done
		await settled
	fi
	level=1
	if since 0.3; then level=$(get /mesh/level | jq .Level); fi
	docker node inspect --format '{{.ID}}' node3 >"$out/printed/removed-node"
	lab kill node3
	docker node rm --force node3
}

populate() {
	docker node update --label-add zone=south node2
	docker network create --driver overlay --attachable --subnet 10.77.0.0/24 front
	docker network create --driver overlay --opt encrypted sealed
	printf sesame | docker secret create --label owner=ann password -
	printf 'colour=blue' | docker config create settings -
	create web --mode global --network front --network sealed --secret password --config settings --env GREETING=hello --dns 192.0.2.53 \
		--publish 8080:8080 --label mesh.http.host=shop.example.com --label mesh.http.port=8080 $image
	create db --user 0 --mount source=db,target=/data --constraint node.hostname==node2 $image
	create nightly --mode replicated-job --label mesh.schedule=@yearly $image sample exit 0
	await settled
	printf 'the first note' >"$disks/node2/docker/volumes/db/_data/note"
	# Locking takes a snapshot. What follows is only in the log.
	if [ -z "$held" ]; then
		docker swarm update --autolock >/dev/null
		docker swarm unlock-key --quiet >"$out/unlock-key"
	fi
	docker service update --detach --no-resolve-image --env-add GREETING=welcome web
	create brief --constraint node.hostname==node2 $image sample serve
	cat >"$work/compose.yaml" <<-YAML
		services:
		  app:
		    image: $image
		    stop_signal: SIGKILL
		    volumes: ["files:/files"]
		    secrets: [key]
		    deploy: {placement: {constraints: [node.hostname==node1]}, update_config: {monitor: 1s}}
		volumes: {files: {}}
		secrets: {key: {file: key}}
	YAML
	printf 'key of the shop' >"$work/key"
	(cd "$work" && meshctl stack deploy --detach=true --resolve-image never -c compose.yaml shop)
	await settled
	docker service rm brief
	docker -H "unix://$run/node2/meshd.sock" run --detach --name standalone --restart always --network front $image
	if since 0.2; then populate_dashboard; fi
	if [ "$level" -ge 2 ]; then populate_level_2; fi
	if [ "$level" -ge 3 ]; then populate_level_3; fi
	if [ "$level" -ge 4 ]; then populate_level_4; fi
	if [ "$level" -ge 5 ]; then populate_level_5; fi
}

populate_dashboard() {
	local dashboard=(dashboard --dir "$out/meshctl/dashboard")
	for user in ann:admin vic:viewer; do
		meshctl "${dashboard[@]}" user add --role "${user#*:}" --password-file - "${user%:*}" <<<"$password"
	done
	if since 0.5; then meshctl "${dashboard[@]}" user add --role deployer --stack shop --password-file - dora <<<"$password"; fi
	meshctl "${dashboard[@]}" user ls >"$out/printed/dashboard-users"
	# The certificate gets the host name.
	unshare --uts ip netns exec "$lab-client" sh -c 'hostname laptop && exec "$@"' sh "$programs/meshctl" "${dashboard[@]}" --listen :8443 \
		>"$work/dashboard" 2>&1 &
	helpers+=($!)
	await grep -E '(..:){31}' "$work/dashboard"
	grep -Eo '(..:){31}..' "$work/dashboard" >"$out/printed/dashboard-fingerprint"
}

populate_level_2() {
	mkdir "$run/node1/target"
	meshctl volume target set "$run/node1/target"
	meshctl volume backup db
	printf 'the second note' >"$disks/node2/docker/volumes/db/_data/note"
	create moved --user 0 --mount source=moved,target=/data --constraint node.hostname==node1 $image
	await settled
	docker service update --detach --no-resolve-image --constraint-rm node.hostname==node1 moved
	await settled
	meshctl volume move moved --to node2
	meshctl address create "$(address node1 | sed 's/[0-9]*$/50/')"
	meshctl policy default --stack shop audit
	docker service update --detach --no-resolve-image --label-add mesh.allow.from=db:8080,outside --label-add mesh.egress=node1 web
	create caller --network front --constraint node.hostname==node2 --label mesh.policy=audit $image sample probe -every 1s http://web:8080/
	printf 'new key of the shop' | meshctl secret update shop_key -
}

populate_level_3() {
	meshctl swarm update --api :2376
	meshctl access add ann --role deployer --stack shop --certs "$out/meshctl/ann"
	meshctl access grant shop --port 9000 --host app.example.com --max-replicas 10
	meshctl notify add chat https://chat.example.com/hook
	login
	mkdir "$work/notes"
	cat >"$work/notes/compose.yaml" <<-YAML
		services:
		  app: {image: "$image", stop_signal: SIGKILL, volumes: ["./note:/note:ro"]}
	YAML
	printf 'a file of the project' >"$work/notes/note"
	(cd "$work/notes" && meshctl compose up -d)
}

populate_level_4() {
	meshctl device add phone --stack shop --endpoint "$(address node1)" >"$out/printed/device"
}

populate_level_5() {
	meshctl swarm update --trusted-subnets 192.0.2.0/24 --old-ports keep # the nodes are elsewhere, and go on encrypting
	meshctl network encrypt shop_default
	create cache --user 0 --mount type=volume,target=/data --constraint node.hostname==node2 $image
	await settled
	# The next deploy names this change in the stack's history.
	docker service update --detach --no-resolve-image --label-add owner=ann shop_app
	(cd "$work" && meshctl stack deploy --detach=true --resolve-image never -c compose.yaml shop)
	git -C "$work/notes" init --quiet
	git -C "$work/notes" remote add origin https://git.example.com/acme/notes.git
	(cd "$work/notes" && meshctl compose up -d && meshctl compose restart)
}

# login logs a job of GitLab in. The issuer is a directory on the manager's loopback address.
login() {
	local issuer=http://127.0.0.1:8999 key=$work/issuer.key token
	encode() { basenc --base64url --wrap 0 | tr -d =; }
	mkdir -p "$work/issuer/.well-known"
	openssl genrsa -out "$key" 2048
	jq -n --arg at $issuer '{issuer: $at, jwks_uri: "\($at)/keys", id_token_signing_alg_values_supported: ["RS256"]}' \
		>"$work/issuer/.well-known/openid-configuration"
	jq -n --arg n "$(openssl rsa -in "$key" -noout -modulus | cut -d= -f2 | basenc --base16 -d | encode)" \
		'{keys: [{kty: "RSA", kid: "key", alg: "RS256", e: "AQAB", n: $n}]}' >"$work/issuer/keys"
	ip netns exec "$lab-node1" python3 -m http.server --bind 127.0.0.1 --directory "$work/issuer" 8999 &>/dev/null &
	helpers+=($!)
	await ip netns exec "$lab-node1" curl -fs $issuer/keys
	meshctl access trust gitlab --issuer $issuer --repository acme/shop --branch main --role operator --stack shop --lifetime 8h
	token=$(printf '{"alg":"RS256","kid":"key"}' | encode).$(get /swarm | jq -cj --arg at $issuer '{
		iss: $at, aud: .ID, sub: "1", jti: "1", iat: (now | floor), exp: (now + 300 | floor), project_path: "acme/shop", project_id: "71",
		namespace_id: "7", ref: "main", ref_type: "branch", ref_protected: "true", user_login: "ada"}' | encode)
	token+=.$(printf %s "$token" | openssl dgst -sha256 -sign "$key" | encode)
	ip netns exec "$lab-client" "$programs/meshctl" access login "$(address node1)" --ca "$out/meshctl/ann/ca.pem" --token-stdin \
		--certs "$out/meshctl/login" <<<"$token"
}

report() {
	local path response
	if since 0.2; then
		MESHD_BACKUP_PASSPHRASE=$password meshctl swarm backup "$out/swarm.backup.age"
		meshctl swarm backup --unencrypted "$out/swarm.backup"
	fi
	for path in /swarm /nodes /services /tasks /secrets /configs /networks/{front,sealed,shop_default}'?scope=swarm' \
		/mesh/{addresses,volume-target,volume-operations,volume-backups,policy,stacks/{shop/history,notes/origin},channels,grants,devices} \
		/mesh/access/{credentials,trusts,api}; do
		if response=$(get "$path"); then echo "$path $(jq -c . <<<"$response")"; fi # an earlier release lacks some
	done >"$out/answers"
}

save() {
	for node in node1 node2; do stop_daemon $node; done
	git rev-parse "$revision" >"$out/revision"
	date -u +%FT%TZ >"$out/time"
	for node in node1 node2; do
		mkdir "$out/$node"
		tar -c -C "$disks/$node" --exclude={meshd/restic,metadata.db,backingFsBlockDev} meshd docker/volumes | tar -x -C "$out/$node"
	done
	if [ -d "$run/node1/target" ]; then cp -r "$run/node1/target" "$out/"; fi
	local file=test/suites/compat/testdata/releases/$release${held:+-held-at-$level}.tar.gz
	mkdir -p "${file%/*}"
	tar -c -C "$out" --sort=name --owner=0 --group=0 --numeric-owner . | gzip -9n >"$file"
	echo "recorded $file"
}

start
populate
await settled
sleep 10 # nodes save some files with a delay
await settled
report
save
