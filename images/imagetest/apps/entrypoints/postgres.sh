#!/bin/bash -e
# Gives $PGDATA to the user postgres, creates a database there if it has none, and starts the
# server as that user.
case $1 in -*) set -- postgres "$@" ;; esac
[ "$1" = postgres ] || exec "$@"
if [ -n "$POSTGRES_PASSWORD_FILE" ]; then
	POSTGRES_PASSWORD=$(cat "$POSTGRES_PASSWORD_FILE")
	export POSTGRES_PASSWORD POSTGRES_PASSWORD_FILE=
fi
mkdir -p "$PGDATA"
chmod 700 "$PGDATA" || true
if [ "$UID" = 0 ]; then
	chown -R postgres "$PGDATA" /run/postgresql
	exec gosu postgres "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
	initdb --username=postgres --pwfile=<(echo "${POSTGRES_PASSWORD:?}")
	echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
	sync "$PGDATA/pg_hba.conf"
fi
exec "$@"
