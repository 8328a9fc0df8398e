# shellcheck shell=bash
# Checks of the package's systemd units. Each takes the number of a machine. Source it after checks.sh.

# units_are_valid also fails for warnings, because systemd ignores a misspelt setting.
units_are_valid() {
	local units=(cmd/meshd/*.{service,socket}) said
	said=$(m "$1" systemd-analyze verify --man=no "${units[@]##*/}" 2>&1) && [ -z "$said" ] || { echo "$said"; return 1; }
}

units_run() {
	local unit
	for unit in meshd.socket meshd.service meshd-shutdown.service; do
		m "$1" systemctl status --lines 5 "$unit" && [ "$(m "$1" systemctl is-enabled "$unit")" = enabled ] || return
	done
}

sockets_are_private() { diff <(printf '660 root:%s\n' root docker) <(m "$1" stat -c '%a %U:%G' /run/meshd/meshd.sock /run/docker.sock); }

# survives_crash checks that systemd restarts meshd, and that it keeps the API's socket and the HTTP proxy.
survives_crash() {
	local kept='stat -c %i /run/meshd/meshd.sock && pgrep -x meshd-http' before
	before=$(m "$1" sh -c "$kept") && m "$1" systemctl kill --kill-whom=main -s KILL meshd &&
		within m "$1" sh -c 'systemctl show -p NRestarts meshd | grep -x NRestarts=1 && systemctl is-active meshd' &&
		diff <(echo "$before") <(m "$1" sh -c "$kept")
}

# restores_volume needs the capabilities and namespaces that meshd.service allows for restic. The machine must be the only manager.
restores_volume() {
	m "$1" docker volume create data && m "$1" mknod /var/lib/docker/volumes/data/_data/disk b 7 0 &&
		m "$1" mkdir /srv/backups && m "$1" meshctl volume target set /srv/backups && within m "$1" meshctl volume backup data &&
		m "$1" meshctl volume restore data --as copy && m "$1" test -b /var/lib/docker/volumes/copy/_data/disk &&
		within m "$1" meshctl volume target rm --force && m "$1" docker volume rm data copy
}

# runs_hook checks that a hook can do what interpreters, snaps and the tools of clouds need. The machine must be the only node.
runs_hook() {
	m "$1" install -D /dev/stdin /etc/meshd/hooks/needs <<-'HOOK' || return
		#!/bin/sh
		lacks=
		try() { what=$1 && shift && "$@" >/dev/null 2>&1 || lacks="$lacks $what,"; }
		try "a login's variables" test "$HOME $USER $LOGNAME" = "/root root root"
		try "compiling at run time" python3 -c 'import mmap; mmap.mmap(-1, 4096, prot=mmap.PROT_WRITE | mmap.PROT_EXEC)'
		try "another user" runuser -u nobody true
		try "setuid programs" grep -q 'NoNewPrivs:.0' /proc/self/status
		try namespaces unshare --mount --pid --ipc --uts --cgroup --fork true
		[ -z "$lacks" ] || { echo "the hook lacks:$lacks"; exit 1; }
	HOOK
	m "$1" meshctl address create --hook needs 10.0.0.99 && m "$1" meshctl address rm 10.0.0.99
}
