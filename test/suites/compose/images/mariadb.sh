#!/bin/sh -e
case $1 in
serve) ;;
add) exec mariadb -h 127.0.0.1 -uapp -psecret app -e "INSERT INTO notes (note) VALUES ('$2')" ;;
rows) exec mariadb -h 127.0.0.1 -uapp -psecret app -Ne 'SELECT note FROM notes ORDER BY id' ;;
*) exec "$@" ;;
esac

if [ "$(id -u)" = 0 ]; then
	chown -R mysql /var/lib/mysql
	exec /usr/sbin/chroot --userspec mysql:mysql / "$0" serve
fi
if [ ! -d /var/lib/mysql/mysql ]; then
	mariadb-install-db --datadir=/var/lib/mysql --auth-root-authentication-method=normal --skip-test-db --skip-name-resolve
	mariadbd --skip-networking &
	until mariadb -uroot -e 'SELECT 1' >/dev/null 2>&1; do
		kill -0 $!
		sleep 0.5
	done
	mariadb -uroot -e "CREATE DATABASE app; GRANT ALL ON app.* TO app IDENTIFIED BY 'secret'"
	for script in $(find /docker-entrypoint-initdb.d -name '*.sql' | sort); do mariadb -uroot app <"$script"; done
	kill $!
	wait
fi
exec mariadbd
