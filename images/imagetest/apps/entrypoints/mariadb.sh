#!/bin/bash -e
# Gives the data directory to the user mysql, creates a database and its user if the directory is new, and
# starts the server.
[ "$1" = mariadbd ] || exec "$@"
if [ "$UID" = 0 ]; then
	chown -R mysql /var/lib/mysql /run/mysqld
	exec gosu mysql "$0" "$@"
fi
if [ ! -d /var/lib/mysql/mysql ]; then
	mariadb-install-db --datadir=/var/lib/mysql --skip-test-db --skip-name-resolve
	mariadbd --datadir=/var/lib/mysql --bootstrap <<-SQL
		FLUSH PRIVILEGES;
		CREATE DATABASE ${MYSQL_DATABASE:?};
		CREATE USER '${MYSQL_USER:?}'@'%' IDENTIFIED BY '${MYSQL_PASSWORD:?}';
		GRANT ALL ON $MYSQL_DATABASE.* TO '$MYSQL_USER'@'%';
	SQL
fi
exec "$@" --datadir=/var/lib/mysql --skip-name-resolve
