#!/usr/bin/env bash
# Downloads one of Debian's cloud kernels with its modules to build/vm/<name>, from which test/vm boots it. Nothing is installed. It does
# nothing if the kernel exists.
#   kernel.sh 6.12    the newest kernel of Debian 12     kernel.sh 6.1    the original kernel of Debian 12     kernel.sh 5.10    the kernel of Debian 11
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
PATH=$PATH:/usr/sbin:/sbin
name=${1:-}
case $name in
6.12) meta=linux-image-6.12-cloud-amd64 ;;
6.1) meta=linux-image-cloud-amd64 ;;
5.10) meta=linux-image-cloud-amd64 ;;
*) echo "kernel.sh: unknown kernel \"$name\": use 6.12, 6.1 or 5.10" >&2; exit 1 ;;
esac
folder=build/vm/$name
[ ! -e "$folder/vmlinuz" ] || exit 0

# Packages of Debian 11 need their own package lists. Those of the machine are not changed.
lists=()
if [ "$name" = 5.10 ]; then
	lists=(-o "Dir::Etc::sourcelist=$PWD/test/vm/debian11.list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$PWD/build/vm/lists")
	mkdir -p build/vm/lists/partial
	apt-get -q -o APT::Sandbox::User=root "${lists[@]}" update >/dev/null || { echo "kernel.sh: cannot download the package lists of Debian 11 (test/vm/debian11.list)" >&2; exit 1; }
fi

# The archive keeps only the newest package of each kernel. The meta package depends on it.
package=$(apt-cache "${lists[@]}" depends "$meta" 2>/dev/null | awk '/Depends: linux-image-/ { print $2; exit }')
[[ $package == linux-image-$name.* ]] || { echo "kernel.sh: the package lists of this machine have no $meta with a kernel $name; test/vm/setup.sh updates them" >&2; exit 1; }
echo "kernel.sh: downloading the kernel $package for tests in a virtual machine"
mkdir -p build/vm
new=$(mktemp -d "$folder.XXXXXX")
trap 'rm -rf "$new"' EXIT
(
	cd "$new"
	apt-get -q -o APT::Sandbox::User=root "${lists[@]}" download "$package" >/dev/null
	dpkg -x "$package"_*.deb .
	rm "$package"_*.deb
	# depmod needs /lib/modules. Some packages use /usr/lib instead.
	[ -d lib/modules ] || ln -s usr/lib lib
	version=$(ls lib/modules)
	depmod -b . "$version"
	ln -s "boot/vmlinuz-$version" vmlinuz
)
chmod 755 "$new"
mv -T "$new" "$folder" || [ -e "$folder/vmlinuz" ] # another process may have downloaded it in the meantime
