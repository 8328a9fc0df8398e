#!/usr/bin/env bash
# Downloads one of Debian's kernels with its modules to build/vm/NAME, from which test/programs/vm boots it. Nothing is installed. It does
# nothing if the kernel exists.
#
#	kernel.sh VERSION[-KIND]
#
#	VERSION    6.12, 6.1 and 5.10 are those of Debian 13, 12 and 11. testing is the newest of Debian's testing suite
#	KIND       without one, it is the small kernel for clouds, which lacks the drivers of most network cards
#	generic    has all drivers
#	unfixed    the same without the fix for CVE-2025-37959, as in Ubuntu 22.04
#	arm64      the generic kernel for arm64. Its guests run the programs in build/vm/arm64
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PATH:/usr/sbin:/sbin
name=${1:-}
IFS=- read -r version kind <<<"$name"
declare -A suites=([6.12]=trixie [6.1]=bookworm [5.10]=bullseye [testing]=testing)
declare -A flavours=([cloud]=cloud-amd64 [generic]=amd64 [unfixed]=amd64 [arm64]=arm64)
suite=${suites[${version:-none}]:-} flavour=${flavours[${kind:-cloud}]:-}
[[ -n $suite && -n $flavour ]] || { echo "kernel.sh: unknown kernel \"$name\"; the top of $0 lists them" >&2; exit 1; }
if [ "$kind" = arm64 ]; then
	suite+=:arm64
	test/programs/vm/arm64.sh
fi
folder=build/vm/$name
[ ! -e "$folder/vmlinuz" ] || exit 0

# parts prints the packages of a kernel that a package depends on. The archive keeps only the newest kernel, and the testing suite splits it.
parts() {
	test/tools/suite.sh "$suite" apt-cache depends --recurse --important "$1" | grep -E '^linux-(image|base|binary|modules)-[0-9]' | sort -u
}

download() {
	local release
	echo "kernel.sh: downloading Linux $name for tests in a virtual machine"
	# shellcheck disable=SC2046 # words
	test/tools/suite.sh "$suite" test/tools/unpack.sh "$1" $(parts "linux-image-$flavour")
	release=$(ls "$1/lib/modules")
	rm -rf "$1/lib/modules/$release"/kernel/{sound,drivers/{gpu,media,staging,scsi,usb,infiniband,iio,comedi,net/wireless}}
	depmod -b "$1" "$release"
	ln -sr "$(find "$1" -type f -name 'vmlinuz*' | head -n 1)" "$1/vmlinuz"
}

unfix() {
	go run ./test/programs/vm/unfix "$version-generic" "$1/vmlinuz"
	ln -s "../$version-generic/lib" "$1/lib"
}

mkdir -p build/vm
new=$(mktemp -d "$folder.XXXXXX")
trap 'rm -rf "$new"' EXIT
if [ "$kind" = unfixed ]; then unfix "$new"; else download "$new"; fi
mv -T "$new" "$folder" || [ -e "$folder/vmlinuz" ] # another process may have downloaded it in the meantime
