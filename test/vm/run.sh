#!/usr/bin/env bash
# Runs the tests in the table "tests" with other kernels, each kernel in its own virtual machine, and a lab with two nodes. If this machine cannot run virtual
# machines, the script prints why and succeeds. If CI is set, it fails instead.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. test/gotest.sh
exec </dev/null
export NO_SKIPS=1

# without prints why this machine cannot run virtual machines, and exits.
without() {
	printf '\nSKIPPED: NO TEST RAN ON OTHER KERNELS: %s\n\n' "$1" >&2
	[ -z "${CI:-}" ] || exit 1
	exit 0
}

[ "$(uname -m)" = x86_64 ] || without "the virtual machines are x86-64, but this machine is $(uname -m)"
[ "$(id -u)" -eq 0 ] || without "sharing files with a virtual machine requires root"
test/vm/setup.sh || without "setup.sh failed; see above"
go build -o bin/vm ./test/vm || exit 1

# A failure in the guest must reach this script.
bin/vm -kernel 6.12 sh -c 'exit 7' 2>/dev/null
status=$?
[ $status -eq 7 ] || { echo "a program in the virtual machine exited with status 7, but the host received $status" >&2; exit 1; }

binaries=$(mktemp -d)
trap 'rm -rf "$binaries"' EXIT
for package in $(awk '/^[0-9]/ { print $2 }' test/vm/tests | sort -u); do
	go test -c -ldflags='-s -w' -o "$binaries/${package//\//_}.test" "$package" || exit 1
done

# under runs the rows for one kernel, all in one machine. A row that fails there runs once more, in a machine of its own. The output starts
# with the kernel, because the others run at the same time.
under() {
	local kernel=$1 log=$binaries/$1.log line=0 row arguments failed=0
	bin/vm -kernel "$kernel" -processors 1 -timeout 25m test/vm/rows.sh "$kernel" "$binaries" 2>&1 | tee "$log" | grep --line-buffered -v '^=== '
	while read -r row package arguments; do
		line=$((line + 1))
		[ "$row" = "$kernel" ] && ! grep -q "^row $line: ok" "$log" || continue
		echo "again: $package $arguments"
		# shellcheck disable=SC2086
		tests pkgname "$package" -count=1 -timeout 20m -exec "$PWD/bin/vm -kernel $kernel -processors 1 -timeout 20m" $arguments || failed=1
		echo "Linux $kernel: $package $arguments: ran a second time, alone" >>"${FLAKY:-/dev/null}"
	done <test/vm/tests
	return $failed
}

# Most tests are sequential, so that two machines with one processor each are faster than one machine with two.
failed=0 running=()
for kernel in $(sed -n 's/^\([0-9][^ ]*\).*/\1/p' test/vm/tests | sort -u); do
	[ -e "build/vm/$kernel/vmlinuz" ] || { printf '\nSKIPPED: no test ran on Linux %s: its package could not be downloaded\n\n' "$kernel" >&2; continue; }
	under "$kernel" 2>&1 | sed -u "s/^/Linux $kernel: /" & # with pipefail, the status is that of under
	running+=($!)
done
for job in "${running[@]}"; do
	wait "$job" || failed=1
done

echo "Linux 6.12: a lab with two nodes, each with its own Docker Engine, and the IPVS of this kernel (two minutes)"
tests standard-verbose ./test/e2e -count=1 -timeout 25m -run=TestKernelsBalancer -exec "$PWD/bin/vm -kernel 6.12 -timeout 25m" || failed=1
exit $failed
