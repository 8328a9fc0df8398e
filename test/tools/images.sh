# shellcheck shell=bash
# Functions for scripts that make images without a registry and without an engine, in the format of `docker save`. The same input gives the same bytes.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
out=$work/out
manifest=()
mkdir "$out"

# Not for a container with one process: what installs, starts at boot, rotates logs; and PostgreSQL's compiler, which takes 100 MB.
unneeded='^(adduser|debconf.*|perl.*|libperl.*|systemd.*|libsystemd-shared.*|passwd|postgresql-(common|client-common).*|ssl-cert|lsb-.*|ucf|logrotate|cron.*|init-system-helpers|dpkg|tar|libllvm.*|libz3.*|sysvinit-utils|util-linux.*|mount|login|netbase|locales.*|python3.*|libpython.*|openssl|sensible-utils|gcc-.*-base|media-types|cdebconf|install-info|.*-perl|whiptail|lib(elogind|debian-installer|newt|slang|gdbm|semanage|sepol).*)$'

apt-cache() { command apt-cache -o Dir::Cache::pkgcache=pkgcache.bin "$@"; } # as in unpack.sh

# need_lists downloads the package lists if there are none, as in a new container.
need_lists() { apt-cache show postgresql >/dev/null 2>&1 || apt-get -q update >/dev/null; }

# closure lists what packages need, and a shell with the usual tools. What is virtual has no archive.
closure() {
	# shellcheck disable=SC2046 # one package a word
	apt-cache policy $(apt-cache depends --recurse --no-recommends --no-suggests --no-conflicts --no-breaks --no-replaces --no-enhances "$@" dash coreutils |
		grep '^[a-z0-9]' | grep -v ':' | sort -u | grep -Ev "$unneeded") |
		awk '/^[a-z0-9]/ {name = $1; sub(":$", "", name)} /Candidate:/ && $2 != "(none)" {print name}'
}

# root makes a folder of packages; no script of theirs runs, so users and their folders are made here.
root() {
	local to=$1
	shift
	need_lists
	# shellcheck disable=SC2046 # one package a word
	"$(dirname "${BASH_SOURCE[0]}")/unpack.sh" "$to" $(closure "$@")
	mkdir -p "$to"/{tmp,run/postgresql,etc,proc,sys,dev,data,var/lib/postgresql}
	chmod 1777 "$to/tmp"
	ln -s ../run "$to/var/run"
	printf 'root:x:0:0::/:/bin/sh\npostgres:x:70:70::/var/lib/postgresql:/bin/sh\nredis:x:71:71::/data:/bin/sh\n' >"$to/etc/passwd"
	printf 'root:x:0:\npostgres:x:70:\nredis:x:71:\n' >"$to/etc/group"
	chown 70:70 "$to/var/lib/postgresql" "$to/run/postgresql"
	chown 71:71 "$to/data"
	rm -rf "$to"/usr/share/{doc,man,locale,info,lintian,bash-completion} "$to"/usr/lib/postgresql/*/lib/bitcode
}

# image packs a folder: name with an optional tag, folder, the image's configuration as JSON.
image() {
	local tag=$1 name=${1##*/} from=$2 config=$3 sum
	[[ $name == *:* ]] || tag+=:latest
	name=${name%:*}
	tar -C "$from" --sort=name --mtime=@0 --numeric-owner -cf "$out/$name.layer.tar" .
	sum=$(sha256sum "$out/$name.layer.tar" | cut -d' ' -f1)
	printf '{"architecture":"%s","os":"linux","created":"2026-01-01T00:00:00Z","config":%s,"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
		"$(go env GOARCH)" "$config" "$sum" >"$out/$name.json"
	manifest+=("{\"Config\":\"$name.json\",\"RepoTags\":[\"$tag\"],\"Layers\":[\"$name.layer.tar\"]}")
}

# postgres_root is like root, and adds PostgreSQL. Its programs are in /usr/lib/postgresql/bin.
postgres_root() {
	local version
	need_lists
	version=$(apt-cache depends postgresql | sed -n 's/.*Depends: postgresql-\([0-9]*\)$/\1/p' | head -n 1)
	root "$@" "postgresql-$version"
	ln -s "$version/bin" "$1/usr/lib/postgresql/bin"
}

# save writes all images to a file.
save() {
	(IFS=,; printf '[%s]' "${manifest[*]}") >"$out/manifest.json"
	mkdir -p "$(dirname "$1")"
	tar -C "$out" --sort=name --mtime=@0 -cf "$1.new" .
	mv "$1.new" "$1" # whole or not at all
}
