#!/usr/bin/env bash
# Runs a command for which apt knows the packages of one suite of Debian, and no others. The machine's own package lists are not changed.
#
#	suite.sh bookworm test/tools/unpack.sh FOLDER PACKAGE...
#	suite.sh trixie:arm64 COMMAND...    the packages of another architecture
set -euo pipefail
suite=${1:?usage: suite.sh SUITE COMMAND...}
state=${XDG_CACHE_HOME:-~/.cache}/meshd/debs/${suite/:/-}
IFS=: read -r suite architecture <<<"$suite"
keyring=/usr/share/keyrings/debian-archive-keyring.gpg
[ -e $keyring ] && command -v apt-get >/dev/null || { echo "suite.sh: packages of Debian $suite need apt-get and the package debian-archive-keyring" >&2; exit 1; }

export APT_CONFIG=$state/apt.conf

update() {
	{
		echo "deb [signed-by=$keyring] http://deb.debian.org/debian $suite main"
		[ "$suite" = testing ] || echo "deb [signed-by=$keyring] http://security.debian.org/debian-security $suite-security main"
	} >"$state/sources.list"
	cat >"$APT_CONFIG" <<-END
		Dir::Etc::sourcelist "$state/sources.list";
		Dir::Etc::sourceparts "-";
		Dir::State::lists "$state/lists";
		Dir::State::status "/dev/null";
		Dir::Cache "$state";
		Acquire::Languages "none";
		Acquire::AllowReleaseInfoChange "true"; // testing gets a new code name with each release
		APT::Sandbox::User "root";
		${architecture:+APT::Architecture \"$architecture\"; APT::Architectures \"$architecture\";}
	END
	apt-get -q --error-on=any -o Dir::Cache::pkgcache=pkgcache.bin update >/dev/null && touch "$state/updated"
}

recent() { [ -n "$(find "$state" -maxdepth 1 -name updated -mmin -60)" ]; }

# Commands hold a shared lock on the lists (9), and an update an exclusive one. The other lock (7) keeps two callers from both updating.
mkdir -p "$state/lists/partial"
exec 7>"$state/updating" 9>"$state/lock"
flock 7
recent || { flock 9 && update; } || { echo "suite.sh: cannot download the package lists of Debian $suite" >&2; exit 1; }
flock --shared 9
exec "${@:2}" 7>&-
