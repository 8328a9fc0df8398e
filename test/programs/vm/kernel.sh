#!/usr/bin/env bash
# Downloads one of Debian's cloud kernels with its modules to build/vm/<name>, from which test/programs/vm boots it. Nothing is installed. It does
# nothing if the kernel exists.
#   kernel.sh 6.12    the kernel of Debian 13     kernel.sh 6.1    that of Debian 12     kernel.sh 5.10    that of Debian 11
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PATH:/usr/sbin:/sbin
name=${1:-}
case $name in
6.12) suite=trixie ;;
6.1) suite=bookworm ;;
5.10) suite=bullseye ;;
*) echo "kernel.sh: unknown kernel \"$name\": use 6.12, 6.1 or 5.10" >&2; exit 1 ;;
esac
folder=build/vm/$name
[ ! -e "$folder/vmlinuz" ] || exit 0

# The archive keeps only the newest package of each kernel. The meta package depends on it.
package=$(test/tools/suite.sh $suite apt-cache depends linux-image-cloud-amd64 | awk '/Depends: linux-image-/ { print $2 }')
echo "kernel.sh: downloading the kernel $package for tests in a virtual machine"
mkdir -p build/vm
new=$(mktemp -d "$folder.XXXXXX")
trap 'rm -rf "$new"' EXIT
test/tools/suite.sh $suite test/tools/unpack.sh "$new" "$package"
version=$(ls "$new/lib/modules")
depmod -b "$new" "$version"
ln -s "boot/vmlinuz-$version" "$new/vmlinuz"
mv -T "$new" "$folder" || [ -e "$folder/vmlinuz" ] # another process may have downloaded it in the meantime
