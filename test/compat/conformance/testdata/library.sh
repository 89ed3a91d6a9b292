# The functions for stories. A story runs in bash, in its project's directory, on the machine that has the containers.
# ENGINE is docker or mezzo, PROGRAM is the command, HOST is the machine's address, and IMAGES is the registry.

# compose runs a command of Docker Compose, or the same command of mezzo.
compose() {
	echo "+ $*" >&2
	"$PROGRAM" "$@"
}

# up returns when the services run in their new version.
up() {
	if [ "$ENGINE" = docker ]; then set -- --detach "$@"; fi
	compose up "$@" >&2
}

# inside SERVICE SCRIPT runs a script in the service's container.
inside() { "$PROGRAM" exec "$1" sh -c "$2" </dev/null; }

# await COMMAND… repeats the command until it succeeds. It ends the story after two minutes.
await() {
	local deadline=$((SECONDS + 120))
	until "$@" >await.log 2>&1; do
		if ((SECONDS > deadline)); then
			echo "timed out waiting for: $*" >&2
			cat await.log >&2
			exit 1
		fi
		sleep 0.3
	done
}

# answer COMMAND… prints the output of the command on one line.
answer() {
	local text
	text=$("$@" | tr -d '\r' | xargs -d '\n')
	echo "${text:-nothing}"
}

# ask QUESTION COMMAND… prints the command's answer.
ask() { echo "$1: $(answer "${@:2}")"; }

# settle QUESTION COMMAND… is like ask, for an answer that takes time to become true. Docker's answer counts when it has
# not changed for five seconds. mezzo has a minute to give the expected one, so a slow machine fails no test.
patience=60
settle() {
	local text last="" expected deadline=$((SECONDS + patience))
	expected=$(cat mezzo.txt docker.txt 2>/dev/null | grep -m1 -F -- "$1: " | sed 's/ *# [a-z-]*$//')
	while text=$(answer "${@:2}") && ((SECONDS < deadline)); do
		if [ "$ENGINE" = docker ] && [ "$text" != "$last" ]; then
			last=$text
			deadline=$((SECONDS + 5))
		elif [ "$ENGINE" = mezzo ] && [ "$1: $text" = "$expected" ]; then
			break
		fi
		sleep 0.3
	done
	if [ "$ENGINE" = mezzo ] && [ "$1: $text" != "$expected" ]; then patience=10; fi # the test has failed already
	echo "$1: $text"
}

# report SERVICE [LABEL] prints the answers that the service's own command has written.
report() {
	await inside "$1" 'test -e /dev/shm/report'
	inside "$1" 'cat /dev/shm/report' | sed "s/^/${2:-$1}, /"
}

# finish ends a story.
finish() { compose down --volumes >&2; }

if [ "$ENGINE" = mezzo ]; then "$PROGRAM" up --check -o json >check.json; fi
