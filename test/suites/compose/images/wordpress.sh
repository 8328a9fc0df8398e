#!/bin/sh -e
# A row is a post in the database, and an upload in the volume. WordPress exits with 0 if it has no database, unless it gets another handler.
export PHPRC=/etc/php.ini
cd /var/www/html
wordpress() {
	php -r 'define("WP_INSTALLING", true); function wp_mail() {} $_SERVER["HTTP_HOST"] = "localhost";
		require "wp-includes/plugin.php"; add_filter("wp_die_handler", fn() => fn() => exit(1));
		require "wp-load.php"; require "wp-admin/includes/upgrade.php";'"$1" "$2"
}
case $1 in
serve) ;;
add)
	wordpress 'is_blog_installed() || wp_install("Blog", "admin", "admin@example.com", false);
		wp_insert_post(["post_title" => $argv[1], "post_status" => "publish"]) || exit(1);' "$2"
	echo "$2" >"wp-content/$2.txt"
	exit
	;;
rows)
	wordpress 'foreach (get_posts(["orderby" => "ID", "order" => "ASC"]) as $post) @readfile("wp-content/$post->post_title.txt");'
	exit
	;;
*) exec "$@" ;;
esac

if [ ! -e index.php ]; then
	cp -a /usr/share/wordpress/. .
	cat >wp-config.php <<'END'
<?php
define('DB_HOST', getenv('WORDPRESS_DB_HOST'));
const DB_NAME = 'app', DB_USER = 'app', DB_PASSWORD = 'secret';
const WP_SITEURL = 'http://localhost', WP_HTTP_BLOCK_EXTERNAL = true, DISABLE_WP_CRON = true;
$table_prefix = 'wp_';
require_once ABSPATH . 'wp-settings.php';
END
	chown -R www-data .
fi
trap 'exit 0' TERM
/usr/sbin/chroot --userspec www-data:www-data / php -S 0.0.0.0:80 -t "$PWD" &
wait $!
