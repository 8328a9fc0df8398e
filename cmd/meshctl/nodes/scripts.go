package nodes

import (
	"net"
	"strings"

	"github.com/meshd/meshd/cmd/meshctl/connect"
)

// factPrefix starts the lines in which a script reports a value.
const factPrefix = "meshd-fact:"

// prelude starts every script. It fails unless the user can become root. A sudo that logs input reads all of it, so the test gets none.
const prelude = `set -e
export PATH="$PATH:/usr/sbin:/sbin" LC_ALL=C
fact() { echo "` + factPrefix + `$1=$2"; }
fail() { echo "$1" >&2; exit 1; }
root() { if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo -n "$@"; fi; }
info() { root meshctl --host ` + connect.DefaultHost + ` info --format "$1"; }
root true </dev/null || fail "the user $(id -un) must be root, or be allowed to use sudo without a password"
`

// sourceScript returns a script that reports the address from which the machine connects to a manager.
func sourceScript(manager string) string {
	host, _, _ := net.SplitHostPort(manager) // an address of the swarm's state
	return `fact source "$(ip route get ` + shellQuote(host) + ` | sed -n 's/.* src \([^ ]*\).*/\1/p')"` + "\n"
}

// identityScript returns a script that fails on all machines but one node.
func identityScript(id string) string {
	return `node=$(info '{{.Swarm.NodeID}}')
[ "$node" = ` + shellQuote(id) + ` ] || fail "that is another machine, $(uname -n)"
`
}

// joinScript returns a script that sets a machine up and reports its node ID. The first line of its standard input is the join token, because
// other users can see the arguments of programs on both machines. With an extension, a package of that kind follows.
func joinScript(ext string, join []string) string {
	quoted := make([]string, len(join))
	for i, arg := range join {
		quoted[i] = shellQuote(arg)
	}
	return "IFS= read -r token\n" + installScripts[ext] + `printf '%s\n' "$token" | root meshctl setup --yes --token - ` + strings.Join(quoted, " ") + `
fact node "$(info '{{.Swarm.NodeID}}')"
`
}

// installScripts install the package on their standard input, by its extension. They use apt-get and dnf only for missing dependencies, because
// those also fail for reasons that do not concern this package, such as an unreachable repository.
//
// The package is not signed, which rpm 6 refuses by default. The options exempt only this file: dnf still verifies the dependencies.
var installScripts = map[string]string{
	"": `command -v meshctl >/dev/null || fail "meshd is not installed there: add --package"
`,
	".deb": installPrelude + `cat >"$dir/meshd.deb"
if ! patiently dpkg --force-confdef --force-confold -i "$dir/meshd.deb"; then
	grep -q 'dependency problems' "$dir/log" || not_installed
	patiently apt-get update || true
	patiently env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install -qy --fix-broken --no-remove \
		-o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold || not_installed
fi
sed -n '/^meshd: /,/systemctl restart/p' "$dir/log" # the package's warning about files that hide its own
`,
	".rpm": installPrelude + `cat >"$dir/meshd.rpm"
if ! patiently rpm -U --nosignature --replacepkgs --oldpackage "$dir/meshd.rpm"; then
	grep -q 'Failed dependencies' "$dir/log" || not_installed
	patiently dnf install -y --setopt=localpkg_gpgcheck=0 "$dir/meshd.rpm" || not_installed
fi
! grep -q 'earlier meshd keeps running' "$dir/log" || not_installed # rpm ignores that the package's script has stopped the upgrade
`,
}

// installPrelude defines patiently, which repeats a command for ten minutes while another package manager holds the lock. New machines in a
// cloud install updates during their first minutes.
const installPrelude = `dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
not_installed() { cat "$dir/log" >&2; fail "cannot install the package: remove the cause above, and run the command again"; }
patiently() {
	n=0
	until root ${MESHD_UPGRADE:+env MESHD_UPGRADE="$MESHD_UPGRADE"} "$@" >"$dir/log" 2>&1; do
		grep -Eq 'locked by .* process|Could not get lock|transaction lock.*temporarily' "$dir/log" && [ $n -lt 600 ] || return 1
		[ $n -gt 0 ] || echo "waiting for another package manager to finish"
		n=$((n + 1))
		sleep 1
	done
}
`

// rejoinScript waits until a node is back in the swarm, which is later than its daemon is ready, and reports its version.
const rejoinScript = `n=0
until state=$(info '{{.Swarm.LocalNodeState}}{{with .Swarm.Error}}: {{.}}{{end}}' 2>"$dir/log") && [ "$state" = active ]; do
	n=$((n + 1))
	[ $n -lt 60 ] || fail "meshd is not back in the cluster ($state$(cat "$dir/log")); on that node, see: journalctl -u meshd"
	sleep 1
done
fact version "$(meshctl --version)"
`

// shellQuote returns s as one word of a POSIX shell.
func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
