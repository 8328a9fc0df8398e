#!/usr/bin/env bash
# Makes an image with the habits of an official one, from this distribution's packages. NAME.sh is its entrypoint. In each image,
# "/entrypoint add ROW" stores a row, and "/entrypoint rows" prints all rows, or fails if the server is not ready.
#
#	make.sh FOLDER/NAME-VERSION.tar    the image localhost/NAME:VERSION
set -euo pipefail
here=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
. "$here/../../../tools/images.sh"
IFS=- read -r name version <<<"$(basename "$1" .tar)"
to=$work/root signal=SIGTERM

add_user() {
	echo "$1:x:99:99::$volume:/bin/sh" >>"$to/etc/passwd"
	echo "$1:x:99:" >>"$to/etc/group"
}

case $name in
store)
	volume=/data port=80
	"$here/../../../tools/unpack.sh" "$to" busybox-static
	mkdir -p "$to"/{etc,tmp,www/cgi-bin}
	;;
postgres)
	volume=/var/lib/postgresql/data port=5432 signal=SIGINT
	postgres_root "$to" busybox-static
	;;
redis)
	volume=/data port=6379
	root "$to" busybox-static redis-server
	;;
mariadb)
	volume=/var/lib/mysql port=3306
	root "$to" busybox-static mariadb-server-core mariadb-client-core
	add_user mysql
	install -d -o 99 "$to/run/mysqld"
	printf '[mariadbd]\ninnodb-buffer-pool-size=16M\ninnodb-log-file-size=4M\ninnodb-use-native-aio=0\nskip-name-resolve\n' >"$to/etc/my.cnf"
	;;
rabbitmq)
	volume=/var/lib/rabbitmq port=5672
	root "$to" busybox-static rabbitmq-server amqp-tools
	add_user rabbitmq
	;;
wordpress)
	volume=/var/www/html port=80
	root "$to" busybox-static "$(apt-cache depends php-cli | grep -oP 'Depends: \K.*')"
	php=$(basename "$to"/usr/bin/php[0-9]*)
	ln -s "$php" "$to/usr/bin/php"
	"$here/../../../tools/unpack.sh" "$work/site" wordpress "$php-mysql" # without their dependencies, which include every web server
	cp -a "$work/site/usr" "$to"
	printf 'extension=%s\n' mysqlnd mysqli ctype >"$to/etc/php.ini"
	add_user www-data
	;;
*) echo "make.sh: there is no image $name" >&2; exit 2 ;;
esac
for tool in $("$to/bin/busybox" --list); do [ -e "$to/bin/$tool" ] || ln -sf busybox "$to/bin/$tool"; done
mkdir -p "$to$volume" "$to/docker-entrypoint-initdb.d"
install -m 755 "$here/$name.sh" "$to/entrypoint"
ln -s /entrypoint "$to/usr/bin/docker-entrypoint.sh"
image "localhost/$name:$version" "$to" "$(
	printf '{"Env":["PATH=/usr/lib/postgresql/bin:/usr/lib/rabbitmq/bin:/usr/bin:/usr/sbin","VERSION=%s"],' "$version"
	printf '"Entrypoint":["docker-entrypoint.sh"],"Cmd":["serve"],"Volumes":{"%s":{}},"ExposedPorts":{"%s/tcp":{}},"StopSignal":"%s"}' "$volume" "$port" "$signal"
)"
save "$1"
