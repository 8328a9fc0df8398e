# shellcheck shell=sh
# Prints what the first process of a container sees. The projects mount everything below /mnt.
xargs -0 printf 'argument [%s]\n' </proc/1/cmdline
sort -z /proc/1/environ | xargs -0 printf 'variable [%s]\n' | grep -v '\[HOSTNAME='
grep -E '^(Uid|Gid|CapBnd|NoNewPrivs)' /proc/1/status
readlink /proc/1/cwd
df -k /dev/shm | awk 'NR == 2 {print "shared memory", $2}'
find /mnt -mindepth 1 2>/dev/null | sort | while read -r path; do
	stat -c '%n %F %a %u:%g' "$path"
	if [ -f "$path" ]; then md5sum "$path"; fi
	if touch "$path" 2>/dev/null; then echo "$path is writable"; fi
done
for name in ${NAMES:-}; do
	if nc -w 5 "$name" 80 </dev/null; then echo "$name answers"; fi
done
