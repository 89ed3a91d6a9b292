#!/bin/sh -e
# nginx refuses to start if it must listen on IPv6 and the kernel has none.
[ -e /proc/net/if_inet6 ] || sed -i '/listen \[::\]/d' /etc/nginx/sites-available/default
exec "$@"
