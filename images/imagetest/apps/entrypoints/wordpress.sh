#!/bin/bash -e
# Copies WordPress into the working directory if that lacks it, and starts Apache.
[ "$1" = apache2 ] || exec "$@"
if [ ! -e index.php ]; then
	cp -r /usr/src/wordpress/. .
	cat >wp-config.php <<-'PHP'
		<?php
		foreach (['HOST', 'NAME', 'USER', 'PASSWORD'] as $key) {
		    define("DB_$key", getenv("WORDPRESS_DB_$key"));
		}
		define('WP_HTTP_BLOCK_EXTERNAL', true);
		define('DISABLE_WP_CRON', true);
		$table_prefix = 'wp_';
		defined('ABSPATH') || define('ABSPATH', __DIR__ . '/');
		require_once ABSPATH . 'wp-settings.php';
	PHP
	chown -R www-data: .
fi
. /etc/apache2/envvars
mkdir -p "$APACHE_RUN_DIR" "$APACHE_LOCK_DIR"
exec "$@"
