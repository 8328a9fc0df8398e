#!/usr/bin/env bash
# Makes the image bench/rsync from this distribution's packages. It serves /data with rsync's daemon, and over ssh to the public key in $KEY.
#
#	rsync-image.sh OUTPUT.tar
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/../tools/images.sh"

root "$work/rsync" rsync openssh-server
echo 'sshd:x:72:72::/run/sshd:/bin/false' >>"$work/rsync/etc/passwd"
printf '%s\n' 'reverse lookup = no' '[data]' 'path = /data' 'read only = no' 'uid = 0' 'gid = 0' >"$work/rsync/etc/rsyncd.conf"
cat >"$work/rsync/serve" <<'END'
mkdir -p /run/sshd
echo "$KEY" >/etc/key
ssh-keygen -q -t ed25519 -N '' -f /etc/host
rsync --daemon
exec /usr/sbin/sshd -De -f /dev/null -h /etc/host -o AuthorizedKeysFile=/etc/key
END
image bench/rsync "$work/rsync" '{"Env":["PATH=/usr/bin"],"Entrypoint":["sh","-e","/serve"]}'
save "$1"
