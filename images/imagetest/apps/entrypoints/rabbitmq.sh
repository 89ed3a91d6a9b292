#!/bin/sh -e
# Gives the data directory to the user rabbitmq, and starts the server as that user. The server keeps
# its data in a subdirectory that is named after the host.
[ "$1" = rabbitmq-server ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
	chown -R rabbitmq /var/lib/rabbitmq
	exec gosu rabbitmq "$0" "$@"
fi
exec "$@"
