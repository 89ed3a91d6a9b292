#!/bin/sh -e
# Passes options to php-fpm.
case $1 in -*) set -- php-fpm "$@" ;; esac
exec "$@"
