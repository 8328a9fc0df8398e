#!/bin/sh
# The entrypoint of the image apps/databases. It appends the state in which it finds its volume to the file "starts" there, and then executes the command.
# The command and its children inherit a lock on that file, so the kernel knows whether a process of another container still uses the volume.
set -eu
while read -r _ directory _; do
	case $directory in /data | /var/lib/postgresql) volume=$directory ;; esac
done </proc/mounts

state=reused
[ -s "$volume/starts" ] || state=empty
exec 9>>"$volume/starts"
flock --nonblock 9 || state=shared
echo "$state $(date -u +%FT%T.%3NZ)" >&9
sync "$volume/starts" # or a power cut would make the volume seem new
exec "$@"
