address() { inside "$1" 'ip -o -4 address | awk "\$2 != \"lo\" { print \$4 }" | cut -d/ -f1'; }
# lookup SERVICE NAME [SERVER] prints the addresses that a name server returns.
lookup() { inside "$1" "nslookup -type=a $2. $3 | awk '/^Name/ { getline; print \$2 }'"; }
among() { if [ -n "$1" ] && grep -qxF "$1" <<<"$2"; then echo yes; else echo no; fi; }
count() { "$@" | wc -l; }

compose up --detach >&2
for service in client db web starting hidden; do await inside $service 'wget -qO- 127.0.0.1'; done
COMPOSE_FILE=other.yaml up

inside db 'echo shared >/lent/file'
ask "volumes_from" inside hidden 'cat /lent/file'
COMPOSE_FILE=other.yaml ask "an external volume" inside twin 'cat /borrowed/file'

for name in db web guest; do settle "reach $name" inside client "reach $name"; done
for name in twin DB db. alias db.example.com linked the-container the-host db.names_default names-web-1 names-web-2 \
	names-web-1.names_default hidden nosuch; do
	ask "reach $name" inside client "reach $name"
done
settle "reach a replica by its host name" inside client "reach $(inside web hostname)"
settle "reach a service that is not healthy yet" inside client "reach starting"
ask "reach itself before it is healthy" inside starting "reach starting"
ask "reach another network by address" inside client "reach $(address hidden)"
ask "reach a port without a server" inside client 'timeout 3 nc db 81 2>&1 | grep -o refused'
ask "ping a service" inside client 'ping -c1 -W3 db >/dev/null && echo yes'

ask "its own name is its address" among "$(lookup db db)" "$(address db)"
ask "a service's name is its container's address" among "$(lookup client db)" "$(address db)"
settle "addresses of a service with two replicas" count lookup client web
ask "addresses from 127.0.0.11" count lookup client db 127.0.0.11
ask "an address leads back to a name" inside client "nslookup $(address db) | grep -c 'name = '"
ask "a server sees its client's address" among "$(inside client 'reach db/cgi-bin/client')" "$(address client)"

ask "the outside sees the machine's address" among "$(inside client 'reach outside.example')" "$HOST"
ask "the machine's search domain works" among "$(inside client 'reach printer')" "$HOST"
ask "an internal network reaches the outside" among "$(inside hidden 'reach 192.168.77.253')" "$HOST"

for target in "$HOST:8001" 127.0.0.1:8001 127.0.0.1:8002 "$HOST:8002"; do
	settle "the machine reaches ${target/$HOST/HOST}" sh -c "busybox timeout 3 busybox wget -qO- http://$target 2>/dev/null"
done
ask "a container reaches a published port" inside client "reach $HOST:8001"
ask "a container reaches its own published port" inside db "reach $HOST:8001"
ask "a container reaches a published port at host-gateway" inside client "reach machine:8001"

# Two connections to db stay open: one from the client, and one through the published port.
inside client 'mkfifo /tmp/in'
inside client 'exec nc db 7 <>/tmp/in >/tmp/out' &
await inside client 'test -e /tmp/out'
exec {published}<>"/dev/tcp/$HOST/8007"
survived() {
	inside client "echo $1 1<>/tmp/in"
	settle "a connection to a service survives $1" inside client "grep -qx '$1' /tmp/out && echo yes"
	echo yes >&$published
	ask "a connection to a published port survives $1" timeout 30 head -1 <&$published
}
survived "its start"
inside starting 'touch /tmp/ready'
settle "reach a service that has become healthy" inside client "reach starting"
VERSION=2 up
survived "the update of another service"
settle "reach a service after its update" inside client "reach web"

COMPOSE_FILE=other.yaml compose down >&2
