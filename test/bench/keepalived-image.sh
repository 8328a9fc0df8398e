#!/usr/bin/env bash
# Makes the image bench/keepalived from this distribution's packages. It manages the address in $ADDRESS on eth0, with $PRIORITY and the default timers.
#
#	keepalived-image.sh OUTPUT.tar
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/../tools/images.sh"

unneeded=${unneeded/"libperl.*|"/} # its library for SNMP links to Perl
root "$work/keepalived" keepalived
cat >"$work/keepalived/serve" <<'END'
rm -f /run/*.pid
printf '%s\n' 'vrrp_instance entry {' 'interface eth0' 'virtual_router_id 1' "priority $PRIORITY" 'virtual_ipaddress {' "$ADDRESS" '}' '}' >/etc/keepalived/keepalived.conf
exec /usr/sbin/keepalived --dont-fork --log-console --vrrp
END
image bench/keepalived "$work/keepalived" '{"Env":["PATH=/usr/bin"],"Entrypoint":["sh","-e","/serve"]}'
save "$1"
