# /declared is a VOLUME of the image, and /tmp is among the container's own files.
places="named anonymous declared data memory tmp"

# after EVENT COMMAND… marks each place, runs the command, and asks what the next container finds.
after() {
	local start host
	start=$(inside keeper "for p in $places; do echo '$1' >/\$p/mark; done; : >/log/keeper; cat /dev/shm/start")
	host=$(inside keeper hostname)
	"${@:2}" >&2
	await inside keeper "test -s /dev/shm/start && ! grep $start /dev/shm/start"
	inside keeper "for p in $places; do echo \"after $1, /\$p: \$(grep -qsx '$1' /\$p/mark && echo kept || echo lost)\"; done"
	ask "after $1, the host name" inside keeper "test \$(hostname) = $host && echo kept || echo changed"
	ask "after $1, the old command has logged" inside keeper 'cat /log/keeper 2>/dev/null'
}
update() { VERSION=2 up; }
stop_start() { compose stop && compose start; }
down_up() { compose down "$@" && up; }

up
await inside keeper 'test -s /dev/shm/start'
first=$(inside keeper 'cat /dev/shm/start')
up
ask "a second up keeps the container" inside keeper "grep -q $first /dev/shm/start && echo yes"
after "a crash" inside keeper 'touch /dev/shm/crash'
after "a restart" compose restart keeper
settle "after a restart, a service that follows it has logged" inside keeper 'cat /log/follower'
after "stop and start" stop_start
after "an update" update
after "down and up" down_up
after "down --volumes and up" down_up --volumes
