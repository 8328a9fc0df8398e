#!/usr/bin/env bash
# Makes a release with a throwaway key. A Debian 13 machine installs from its apt repository as the manual says, upgrades from it under
# load, and runs its image. The tutorial then uses the same release.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
PATH=$PATH:/usr/sbin:/sbin
. test/suites/hosts/checks.sh
lab=release$$ work=$(mktemp -d) server='' arch=$(go env GOHOSTARCH)
export GNUPGHOME=$work RELEASE_KEY=$work/key DIST=$work/dist

tear_down() {
	drop_load
	[ -z "$server" ] || kill "$server"
	gpgconf --kill all
	test/suites/hosts/machines.sh down "$lab"
	rm -rf "$work"
}

verify() { (cd "$DIST" && gpg --verify SHA256SUMS.asc SHA256SUMS && sha256sum -c SHA256SUMS); }
refuses_forgery() { ! m 1 sh -c 'rm /var/lib/apt/lists/10.*; apt-get --error-on=any update'; }

trap tear_down EXIT
test/tools/setup.sh release
gpg -q --batch --passphrase '' --quick-generate-key throwaway rsa3072 sign 1d 2>/dev/null
gpg --batch --armor --export-secret-keys >"$RELEASE_KEY"
make --no-print-directory release ARCH="$arch linux/$arch"
check "the checksums are signed" verify
for module in github.com/hashicorp/raft github.com/docker/cli github.com/restic/chunker; do
	check "the notices have $module" grep "^=* $module@" "$DIST/NOTICES.txt"
	check "the bill of materials has it" grep -r "pkg:golang/$module@" "$DIST/sbom"
done

test/suites/hosts/machines.sh up "$lab" 1
ip netns exec "$lab" test/suites/hosts/bucket.py "$DIST" 80 >/dev/null 2>&1 &
server=$!
m 1 sh -c ': >/etc/apt/sources.list'
within m 1 curl -f http://10.0.0.254/meshd.asc
check "install from the repository" m 1 env RELEASE_URL=http://10.0.0.254 bash -euc "$(commands docs/install.md#from-an-apt-repository)"
m 1 docker load -q <build/sample.tar >/dev/null
check "run a service" m 1 sh -ec 'meshctl setup --yes; meshctl swarm init --advertise-addr 10.0.0.1
	meshctl service create --no-resolve-image --name web -p 8080:8080 meshd/sample'
image=$(m 1 docker load -q <"$(echo "$DIST"/meshctl-image_*.tar)" | awk '{print $NF}')
check "the image has meshctl and a shell" m 1 docker run --rm -v /run/meshd:/run/meshd "$image" sh -c 'meshctl service ls | grep web'
check "a bundle has the journal" m 1 sh -ec 'cd; meshctl doctor --bundle b.tar.gz; tar -xOf b.tar.gz --wildcards "*.log" | grep "swarm created"'

newer_package "$DIST"/*.deb "$DIST/apt/newer.deb"
cmd/packaging/index.sh "$DIST" >/dev/null
start_load
check "upgrade from the repository" m 1 sh -ec 'apt-get update; apt-get upgrade -y; dpkg-query -W meshd | grep "[.]1$"'
check "the node is back" within m 1 meshctl node ls
end_load
check "no request was lost" no_request_lost
sed -i 's/^Origin: meshd/Origin: other/' "$DIST/apt/InRelease"
check "apt refuses a changed index" refuses_forgery
[ "$failed" -eq 0 ] || exit 1
test/suites/hosts/machines.sh down "$lab"
test/suites/hosts/tutorial.sh "$DIST"
