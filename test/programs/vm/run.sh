#!/usr/bin/env bash
# Runs the tests in the table "tests" with other kernels, each kernel in its own virtual machine. If this machine cannot run virtual machines, the script prints
# why and exits with 77. If CI is set, it fails instead.
#   run.sh test       the rows of make test-full
#   run.sh wireguard  a whole cluster with the kernel's WireGuard
#   run.sh long       all of that, the other rows, and further labs
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
exec </dev/null
export MESHD_TEST_LONG=1 # the rows select the cases
target=${1:?usage: run.sh test|wireguard|long}

# without prints why this machine cannot run virtual machines, and exits.
without() {
	printf '\nSKIPPED: NO TEST RAN ON OTHER KERNELS: %s\n\n' "$1" >&2
	[ -z "${CI:-}" ] || exit 1
	exit 77
}

[ "$(uname -m)" = x86_64 ] || without "the virtual machines are x86-64, but this machine is $(uname -m)"
[ "$(id -u)" -eq 0 ] || without "sharing files with a virtual machine requires root"
test/programs/vm/setup.sh || without "setup.sh failed; see above"
if [ "$target" = long ]; then
	test/programs/vm/kernel.sh 5.10 # Debian 11 may be removed from the archive's servers; the other kernels still run then
	test/programs/vm/kernel.sh 6.1-unfixed
fi
go build -o bin/vm ./test/programs/vm || exit 1

# A failure in the guest must reach this script. The guest has one processor, because with two its kernel can crash (see qemu/machine.go).
bin/vm -kernel 6.12 -processors 1 sh -c 'exit 7' 2>/dev/null
status=$?
[ $status -eq 7 ] || { echo "a program in the virtual machine exited with status 7, but the host received $status" >&2; exit 1; }

rows=$(sed -nE "s/^(${target/long/test|long}) +//p" test/programs/vm/tests | tr -s ' ')
binaries=$(mktemp -d -p "$PWD/build")
trap 'rm -rf "$binaries"' EXIT
compile() { go test -c -vet=off -ldflags='-s -w' -o "$binaries/${1//\//_}.test" "$1" || exit 1; }
for package in $(cut -d ' ' -f 2 <<<"$rows" | sort -u); do
	compile "$package"
done

# under runs rows in one machine with the given kernel and flags. Each line starts with the kernel, because others run at the same time.
under() {
	bin/vm -kernel "$1" $2 -timeout 60m test/programs/vm/rows.sh "$binaries" "${@:3}" 2>&1 | sed -u "/^=== /d; s/^/Linux $1: /"
}

# Most tests are sequential, so that two machines with one processor each are faster than one machine with two.
failed=0 running=()
for kernel in $(cut -d ' ' -f 1 <<<"$rows" | sort -u); do
	[ -e "build/vm/$kernel/vmlinuz" ] || { printf '\nSKIPPED: no test ran on Linux %s: its package could not be downloaded\n\n' "$kernel" >&2; failed=77; [ "$target" = test ] || failed=1; continue; }
	mapfile -t own < <(sed -n "s/^$kernel //p" <<<"$rows")
	under "$kernel" -processors=1 "${own[@]}" &
	running+=($!)
done
for job in "${running[@]}"; do
	wait "$job" || failed=1
done

if [ "$target" != test ]; then
	compile ./test/suites/e2e
	# The clock counts instructions, so that the clients can have their usual timeouts.
	under 6.12 '-processors=1 -icount -memory=4096' './test/suites/e2e -run=TestClusterOnKernelsWireGuard' || failed=1
fi
if [ "$target" = long ]; then
	# With one processor of a busy host, nodes miss their heartbeats. A browser is too slow for the real clock.
	under 6.12 -processors=2 './test/suites/e2e -run=TestKernelsBalancer' || failed=1
	under 6.12 '-processors=1 -icount -memory=5000' './test/suites/e2e -run=TestKernelsWireGuard' || failed=1
fi
exit $failed
