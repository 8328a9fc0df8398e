#!/usr/bin/env bash
# Writes all that a download page needs to DIST, dist/ by default. It takes the targets of build.sh, and needs Debian.
# RELEASE_KEY is a file with a secret OpenPGP key without a passphrase. It signs the checksums, the .rpm files and the apt repository.
set -euo pipefail
[ -z "${RELEASE_KEY:-}" ] || RELEASE_KEY=$(realpath -e "$RELEASE_KEY")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
dist=$(realpath -m "${DIST:-dist}") work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
shopt -s nullglob
umask 022

# unpack puts the programs of each package and archive into a directory of its name.
unpack() {
	local file to
	for file in "$dist"/*.{deb,tar.gz,zip}; do
		to=$work/programs/${file##*/}
		mkdir -p "$to"
		case $file in
		*.deb) dpkg-deb --fsys-tarfile "$file" | tar -x -C "$to" --strip-components=3 ./usr/bin ;;
		*.zip) unzip -q -d "$to" "$file" ;;
		*) tar -x -C "$to" -f "$file" ;;
		esac
	done
}

bill_of_materials() {
	local program
	for program in "$work"/programs/*/*; do
		build/release/cyclonedx-gomod bin -json -std -noserial -notimestamp "$program" |
			install -D -m 644 /dev/stdin "$dist/sbom/${program#"$work"/programs/}.cdx.json"
	done
}

quote() { printf '\n======== %s\n\n' "$1" && cat "$2"; }

# notices prints the licences of all modules that the programs contain.
notices() {
	local module dir file files
	echo "meshd contains the following software."
	quote Go "$(go env GOROOT)/LICENSE"
	quote "the dashboard's scripts" meshd/features/dashboard/ui/dist/licences.txt
	go version -m "$work"/programs/*/* | awk -v own="$(go list -m)" '$1 ~ /^(dep|mod)$/ && $2 != own { print $2 "@" $3 }' | sort -u |
		while read -r module; do
			dir=$(cd / && go mod download -json "$module" | jq -er .Dir)
			mapfile -t files < <(find "$dir" -name testdata -prune -o -type f ! -name '*.go' \
				\( -iname '*licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' \) -printf '%P\n' | sort)
			[ ${#files[@]} -gt 0 ] || { echo "release: $module has no licence" >&2; exit 1; }
			for file in "${files[@]}"; do quote "$module, $file" "$dir/$file"; done
		done
}

# image packs meshctl for this machine's architecture, with the shell and the CAs that the jobs of pipelines need.
image() {
	local deb=$1 root=$work/root oci=$work/oci:meshctl name version package
	name=$(basename "$deb" .deb) version=$(dpkg-deb -f "$deb" Version | tr -c '[:alnum:].\n' -)
	test/tools/unpack.sh "$root" busybox-static ca-certificates
	"$root/bin/busybox" --list | grep -vx busybox | xargs -I{} ln -s busybox "$root/bin/{}"
	awk 1 "$root"/usr/share/ca-certificates/mozilla/* | install -D -m 644 /dev/stdin "$root/etc/ssl/certs/ca-certificates.crt"
	install "$work/programs/$name.deb/meshctl" "$root/bin"
	for package in busybox-static ca-certificates; do
		quote "$package, only in the image" "$root/usr/share/doc/$package/copyright"
	done >>"$dist/NOTICES.txt"
	install -D -m 644 -t "$root/usr/share/doc/meshctl" "$dist/NOTICES.txt"
	install -d -m 1777 "$root/tmp"
	tar -c -C "$root" --owner=0 --group=0 --sort=name -f "$work/layer.tar" .
	umoci init --layout "$work/oci"
	umoci new --image "$oci"
	umoci raw add-layer --image "$oci" "$work/layer.tar"
	umoci config --image "$oci" --config.cmd sh --config.env PATH=/usr/bin --config.env HOME=/tmp
	skopeo --insecure-policy copy -q "oci:$oci" "docker-archive:$dist/meshctl-image_${name#meshd_}.tar:meshctl:$version"
}

# lab_image writes the image of the lab for the architecture of a package. For another one than its own, the engine needs an emulator.
lab_image() {
	local name tag
	name=$(basename "$1" .deb) tag=meshd-lab:$(dpkg-deb -f "$1" Version | tr -c '[:alnum:].\n' -)-$(dpkg-deb -f "$1" Architecture)
	docker build --quiet --platform "linux/${tag##*-}" --file test/demo/Dockerfile --tag "$tag" . >/dev/null
	docker save "$tag" | gzip -n >"$dist/meshd-lab_${name#meshd_}.tar.gz"
	docker image rm "$tag" >/dev/null
}

rm -rf "$dist"/{sbom,apt,meshctl-image_*.tar,meshd-lab_*.tar.gz,SHA256SUMS*}
cmd/packaging/build.sh "$@" >/dev/null
unpack
bill_of_materials
notices >"$dist/NOTICES.txt"
for deb in "$dist"/*_"$(dpkg --print-architecture)".deb; do image "$deb"; done
[ -d "$work/oci" ] || echo "release: no image, since it needs the package for this machine's architecture"
if docker info >/dev/null 2>&1; then
	for deb in "$dist"/*.deb; do lab_image "$deb"; done
else
	echo "release: no images of the lab, since no Docker Engine answers"
fi
for deb in "$dist"/*.deb; do install -D -m 644 -t "$dist/apt" "$deb"; done
cmd/packaging/index.sh "$dist"
