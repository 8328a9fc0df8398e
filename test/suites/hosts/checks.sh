# shellcheck shell=bash
# For scripts that try one thing after the other on machines of machines.sh. Source it.
failed=0

# check runs a command and prints one line about it; if it fails, also the end of what it printed.
check() {
	local what=$1 said
	shift
	if said=$("$@" 2>&1); then echo "ok    $what"; else printf 'FAIL  %s\n%s\n' "$what" "$(tail -n 20 <<<"$said")"; failed=1; fi
}

# within repeats a command until it succeeds, for at most a minute.
within() {
	local deadline=$((SECONDS + 60))
	while [ $SECONDS -lt $deadline ]; do
		"$@" >/dev/null 2>&1 && return
		sleep 0.2
	done
	"$@"
}

# m runs a command in a machine of the lab.
m() { test/suites/hosts/machines.sh sh "$lab" "$@"; }

# answers calls the service on port 8080 of a machine.
answers() { ip netns exec "$lab" bin/sample get "http://10.0.0.$1:8080/"; }

# unchanged checks that a further setup of the first machine has nothing to do.
unchanged() {
	local said
	said=$(m 1 meshctl setup --dry-run) || { echo "$said"; return 1; }
	grep '^Nothing to change' <<<"$said" || { echo "$said"; return 1; }
}

probes=() # processes

# start_load sends requests to the service until end_load: some with a new connection each, others on connections that stay open.
start_load() {
	ip netns exec "$lab" bin/sample probe -timeout 10s http://10.0.0.1:8080/ >"$work/new" &
	probes=($!)
	ip netns exec "$lab" bin/sample probe -timeout 10s -hold 10 http://10.0.0.1:8080/ >"$work/held" &
	probes+=($!)
}

end_load() {
	sleep 1
	kill -INT "${probes[@]}"
	wait "${probes[@]}" || true
	probes=()
}

no_request_lost() {
	grep -q ' ok ' "$work/new" && grep -q ' ok ' "$work/held" || { echo "no request was answered"; return 1; }
	! grep -h ' fail ' "$work/new" "$work/held"
}

drop_load() { [ ${#probes[@]} -eq 0 ] || kill "${probes[@]}" 2>/dev/null || true; }

# newer_package copies a .deb with a higher version and other default settings.
newer_package() {
	dpkg-deb -R "$1" "$work/newer"
	sed -i 's/^Version: .*/&.1/' "$work/newer/DEBIAN/control"
	echo "# newer" >>"$work/newer/etc/default/meshd"
	dpkg-deb -Znone -b "$work/newer" "$2" >/dev/null
}

# commands prints a block of the manual's commands.
commands() { test/suites/docs/block.sh "$1"; }

# follow runs such a block on a machine, at a terminal and with "y" as the answer to all questions. /root/said and build/manual/output have the output. apt discards what was typed before it ends.
follow() {
	commands "$2" >"build/hosts/$lab/$1/root/root/commands"
	check "$2" test/suites/hosts/machines.sh sh "$lab" "$1" script -qec 'cd /root && bash -euxo pipefail commands' /root/said < <(while echo y; do sleep 0.5; done)
	install -D -m 644 "build/hosts/$lab/$1/root/root/said" "build/manual/output/${2#docs/}"
}

# let_log_in lets machine 1 log in on another one.
let_log_in() {
	local key=build/hosts/$lab/1/root/root/.ssh/id_ed25519.pub
	[ -e "$key" ] || m 1 sh -c 'mkdir -p -m 700 /root/.ssh && ssh-keygen -q -t ed25519 -N "" -f /root/.ssh/id_ed25519 && echo "StrictHostKeyChecking accept-new" >/root/.ssh/config'
	install -D -m 600 "$key" "build/hosts/$lab/$1/root/root/.ssh/authorized_keys"
	m "$1" sh -c 'ufw allow 22/tcp && systemctl start ssh' >/dev/null
}
