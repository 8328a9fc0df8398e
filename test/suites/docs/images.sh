#!/usr/bin/env bash
# Makes the images that the manual names, as the storage directory of a registry. Their programs come from Debian's packages, and the shop is test/programs/sample.
#
#	suite.sh trixie images.sh FOLDER
set -euo pipefail
folder=$(realpath -m "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."
. test/tools/images.sh
storage=$out/docker/registry/v2
path='"PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/lib/postgresql/bin"'

link() { mkdir -p "$storage/repositories/$1" && printf %s "sha256:$sum" >"$storage/repositories/$1/link"; }

# blob stores its input as an OCI object of a kind, and links it into a repository. It sets sum and descriptor.
blob() {
	cat >"$work/blob"
	sum=$(sha256sum "$work/blob" | cut -d' ' -f1)
	descriptor="{\"mediaType\":\"application/vnd.oci.image.$1\",\"digest\":\"sha256:$sum\",\"size\":$(stat -c %s "$work/blob")}"
	install -D -m 644 "$work/blob" "$storage/blobs/sha256/${sum:0:2}/$sum/data"
	link "$2/sha256/$sum"
}

# publish stores an image: name with tag, folder, the image's configuration as JSON.
publish() {
	local name=${1%:*} layer
	tar -C "$2" --sort=name --mtime=@0 --numeric-owner -cf "$work/layer" .
	blob layer.v1.tar "$name/_layers" <"$work/layer"
	layer=$descriptor
	blob config.v1+json "$name/_layers" <<<"{\"architecture\":\"$(go env GOARCH)\",\"os\":\"linux\",\"config\":$3,\"rootfs\":{\"type\":\"layers\",\"diff_ids\":[\"sha256:$sum\"]}}"
	blob manifest.v1+json "$name/_manifests/revisions" <<<"{\"schemaVersion\":2,\"mediaType\":\"application/vnd.oci.image.manifest.v1+json\",\"config\":$descriptor,\"layers\":[$layer]}"
	link "$name/_manifests/tags/${1#*:}/current"
}

test/tools/unpack.sh "$work/shop" busybox-static
mkdir -m 1777 "$work/shop/tmp"
for name in $("$work/shop/bin/busybox" --list); do [ "$name" = busybox ] || ln -s busybox "$work/shop/bin/$name"; done
publish library/busybox:latest "$work/shop" "{\"Env\":[$path],\"Cmd\":[\"sh\"]}"
cp bin/sample "$work/shop/bin/"
for name in shop/{web,api,worker}:{1.0,1.1,2.0}; do
	publish "$name" "$work/shop" "{\"Env\":[$path,\"VERSION=${name#*:}\"],\"Cmd\":[\"sample\",\"serve\"],\"ExposedPorts\":{\"8080/tcp\":{}}}"
done

install -D -t "$work/dockerfile" build/manual/frontend
publish docker/dockerfile:1 "$work/dockerfile" '{"Entrypoint":["/frontend"],"Labels":{"moby.buildkit.frontend.network.none":"true"}}'

root "$work/vpn" wireguard-tools wireguard-go iproute2 bash busybox
install -m 755 /dev/stdin "$work/vpn/entrypoint" <<'END'
#!/bin/sh -e
mkdir -p /dev/net
mknod /dev/net/tun c 10 200 # for kernels without WireGuard
exec "$@"
END
publish shop/vpn:1.0 "$work/vpn" "{\"Env\":[$path],\"Entrypoint\":[\"/entrypoint\"]}"

root "$work/redis" redis-server
publish library/redis:8 "$work/redis" "{\"Env\":[$path],\"User\":\"redis\",\"WorkingDir\":\"/data\",\"Cmd\":[\"redis-server\",\"--protected-mode\",\"no\"]}"

root "$work/nginx" nginx
echo 'nobody:x:65534:65534::/:' >>"$work/nginx/etc/passwd"
echo 'nogroup:x:65534:' >>"$work/nginx/etc/group"
publish library/nginx:latest "$work/nginx" "{\"Env\":[$path],\"Cmd\":[\"nginx\",\"-g\",\"daemon off;\"],\"ExposedPorts\":{\"80/tcp\":{}},\"StopSignal\":\"SIGQUIT\"}"

postgres_root "$work/postgres"
install -d -o 70 -g 70 -m 700 "$work/postgres/var/lib/postgresql/data"
install -m 755 /dev/stdin "$work/postgres/entrypoint" <<'END'
#!/bin/sh -e
if [ "$1" = postgres ] && [ ! -s "$PGDATA/PG_VERSION" ]; then
	initdb --username postgres --pwfile "$POSTGRES_PASSWORD_FILE" --no-locale --encoding UTF8
	echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
	printf "listen_addresses = '*'\njit = off\n" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
END
publish library/postgres:17 "$work/postgres" \
	"{\"Env\":[$path,\"PGDATA=/var/lib/postgresql/data\"],\"User\":\"postgres\",\"Entrypoint\":[\"/entrypoint\"],\"Cmd\":[\"postgres\"],\"StopSignal\":\"SIGINT\"}"

test/tools/unpack.sh "$work/miniflux" miniflux libc6
publish miniflux/miniflux:2.2.6 "$work/miniflux" \
	"{\"Env\":[$path,\"LISTEN_ADDR=0.0.0.0:8080\"],\"User\":\"65534\",\"Cmd\":[\"/usr/bin/miniflux\"],\"ExposedPorts\":{\"8080/tcp\":{}}}"

root "$work/discovery" avahi-daemon libnss-mdns libc-bin cyclonedds-tools
echo 'hosts: files mdns_minimal dns' >"$work/discovery/etc/nsswitch.conf"
printf '[server]\nenable-dbus=no\n' >"$work/discovery/etc/avahi/avahi-daemon.conf"
echo 'avahi:x:72:72::/:' >>"$work/discovery/etc/passwd"
echo 'avahi:x:72:' >>"$work/discovery/etc/group"
publish shop/discovery:1.0 "$work/discovery" "{\"Env\":[$path],\"Cmd\":[\"avahi-daemon\"]}"

rm -rf "$folder"
mkdir -p "$(dirname "$folder")"
mv "$out" "$folder"
