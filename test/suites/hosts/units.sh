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
