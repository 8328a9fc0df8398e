#!/usr/bin/env bash
# Unpacks the compiler of the eBPF programs into build/clang. The objects depend on the versions of clang and of the headers, so all machines use
# those of Debian 12.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
root=$PWD/build/clang/root
platform=$(uname -m)-linux-gnu
test/tools/suite.sh bookworm test/tools/unpack.sh "$root" clang-14 llvm-14 libclang-common-14-dev libbpf-dev linux-libc-dev \
	libclang-cpp14 libllvm14 libz3-4 libedit2 libbsd0 libmd0 libffi8 libxml2 libicu72

# wrap writes a script that runs a program with its libraries and the given arguments.
wrap() {
	local command=(env "LD_LIBRARY_PATH=$root/usr/lib/$platform" "$root/usr/bin/$1" "${@:2}")
	printf '#!/usr/bin/env bash\nexec %s "$@"\n' "${command[*]@Q}" >"build/clang/$1"
	chmod +x "build/clang/$1"
}
wrap llvm-strip-14
# Objects name the headers whose functions they contain. These names must not depend on where the source tree is.
wrap clang-14 "--sysroot=$root" "-I$root/usr/include/$platform" "-fdebug-prefix-map=$root/="
