#!/usr/bin/env bash
# Writes the packages of the tree as it is, committed or not. DIST is the directory, dist/ by default.
#   build.sh [TARGET...]    all targets unless given
# An architecture, such as amd64, gives a .deb and an .rpm. SYSTEM/ARCHITECTURE, such as darwin/arm64, gives an archive of meshctl.
# The same commit gives the same bytes on every machine. Tags give the version (cmd/version).
# For tests, QUICK=1 packs the programs of make build instead, which suit only this machine. It writes no .rpm, and does not compress the .deb.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
dist=$(realpath -m "${DIST:-dist}")
tree=$PWD formats=(deb rpm) nfpm_version=v2.49.2
nfpm=$tree/build/nfpm/$nfpm_version/nfpm
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Another version of Go gives other bytes. The go command downloads this one if need be; GOTOOLCHAIN=local takes what is there.
export GOTOOLCHAIN=${GOTOOLCHAIN:-go1.27.5} CGO_ENABLED=0 GOAMD64=v1 GOARM64=v8.0 LC_ALL=C TZ=UTC
umask 022
git rev-parse -q --verify HEAD >/dev/null || { echo "packages: the version comes from git, and this is no git repository" >&2; exit 1; }

# A clone of its own: Go finds no version in a linked worktree, and other files of the tree do not matter.
git clone -q --shared --no-checkout . "$work/src"
git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents --no-dereference -t "$work/src" 2>/dev/null || true # deleted files are listed, too
cd "$work/src"
git reset -q

SOURCE_DATE_EPOCH=$(git log -1 --format=%ct) # nfpm gives this time to all files
export SOURCE_DATE_EPOCH

build() { go build -trimpath -buildvcs=true -ldflags='-s -w -buildid=' "$@"; }

host=$(go env GOHOSTARCH)
if [ -z "${QUICK:-}" ]; then
	build -o bin/ ./cmd/packaging/archive
else
	go build -C "$tree" -o "$PWD/bin/" ./cmd/packaging/archive
	install -D -t "bin/$host" "$tree"/bin/{meshd,meshd-http,meshctl}
	install -D -t "bin/linux-$host" "$tree/bin/meshctl"
	cp -r "$tree/build/restic" "bin/$host"
	echo 'deb: {compression: none}' >>cmd/packaging/nfpm.yaml
	formats=(deb)
fi
VERSION=$(bin/archive version)
export VERSION

programs() {
	[ -d "bin/$1" ] || GOOS=linux GOARCH=$1 build -o "bin/$1/" ./cmd/meshd ./cmd/meshd-http ./cmd/meshctl
}

# Makes what the packages of all architectures share.
prepare() {
	[[ -n ${QUICK:-} && -x $nfpm ]] || GOBIN=${nfpm%/*} go install "github.com/goreleaser/nfpm/v2/cmd/nfpm@$nfpm_version"
	programs "$host"
	mkdir -p bin/man bin/completion
	for shell in bash zsh fish; do "bin/$host/meshctl" completion "$shell" >"bin/completion/$shell"; done
	"bin/$host/meshctl" manual bin/man
	# The flags as "meshd --help" lists them: a line with the name and the value, then their description behind a tab.
	"bin/$host/meshd" --help | sed -n 's/\\/\\e/g; s/-/\\-/g; s/^  \(\\-[^ ]*\) *\(.*\)/.TP\n\\fB\1\\fR \\fI\2\\fR/p; s/^ *\t//p' >bin/flags
	sed -e '/^\.so flags/{r bin/flags' -e 'd}' -e "s/@VERSION@/$VERSION/; s/@DATE@/$(date -d "@$SOURCE_DATE_EPOCH" +%F)/" cmd/packaging/meshd.8 >bin/man/meshd.8
	gzip -9n bin/man/*
}

packages() {
	[ -d bin/man ] || prepare
	programs "$1"
	[ -d "bin/$1/restic" ] || GOOS=linux GOARCH=$1 cmd/packaging/restic.sh "bin/$1/restic"
	for format in "${formats[@]}"; do ARCH=$1 "$nfpm" package -f cmd/packaging/nfpm.yaml -p "$format" -t "$dist/" >/dev/null; done
}

archive() {
	local format=tar.gz
	[ "$1" != windows ] || format=zip
	[ -d "bin/$1-$2" ] || GOOS=$1 GOARCH=$2 build -o "bin/$1-$2/" ./cmd/meshctl
	bin/archive "$format" "bin/$1-$2"/meshctl* >"$dist/meshctl_${VERSION}_$1_$2.$format"
}

shopt -s nullglob
mkdir -p "$dist"
rm -f "$dist"/meshd[_-]*.{deb,rpm} "$dist"/meshctl_*.{tar.gz,zip}
[ $# -gt 0 ] || set -- {,linux/,darwin/}{amd64,arm64} windows/amd64
for target; do
	echo "packages: $target"
	case $target in
	*/*) archive "${target%/*}" "${target#*/}" ;;
	*) packages "$target" ;;
	esac
done
cd "$dist"
sha256sum meshd[_-]*.{deb,rpm} meshctl_*.{tar.gz,zip}
