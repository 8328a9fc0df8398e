#!/usr/bin/env bash
# Makes the image localhost/network, with Debian's coturn and WireGuard. Its files stay in FOLDER/root for the clients, and FOLDER/fail2ban has fail2ban.
#
#	image.sh FOLDER
set -euo pipefail
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
. "$here/../../tools/images.sh"

unneeded+='|^(sqlite3|telnet|inetutils-.*)$'
root "$1/root" coturn wireguard-go wireguard-tools iptables iproute2 bash grep sed
ln -s xtables-nft-multi "$1/root/usr/sbin/iptables"
"$here/../../tools/unpack.sh" "$1/fail2ban" fail2ban
image localhost/network "$1/root" '{"Env":["PATH=/usr/bin:/usr/sbin"]}'
save "$1/image.tar"
