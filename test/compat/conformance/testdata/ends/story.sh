log() { inside reader "cat /log/$1 2>/dev/null"; }

# Docker Compose gives up on a dependency that is unhealthy for a while, so the story tries again as its user would.
compose up --detach reader slow stubborn succeeds fails never twice limited always >&2
await inside reader 'grep ready /log/slow'
ask "a slow first start" log slow
settle "a check has the command's directory and variables" log check
settle "restart on-failure:2" log twice
settle "restart_policy with one attempt" log limited
settle "restart unless-stopped, after a success" log always
settle "no restart key, after a failure" log fails
settle "no restart key, after a success" log succeeds
settle "restart no, after a failure" log never

await compose up --detach app
settle "a service waits for a job, which waits for a healthy service" log app
ask "a profile that is not selected" log optional

ask "exec passes its input" compose exec -T reader cat <<<"piped"
ask "exec returns the exit code" eval 'compose exec -T reader sh -c "exit 7" </dev/null; echo $?'
ask "exec with a user, a directory and a variable" compose exec -T -u app -w /tmp -e A=b reader sh -c 'id -u; pwd; echo $A' </dev/null
inside reader 'setsid sleep 4321 >/dev/null 2>&1 & sleep 0.2'
settle "a process outlives its exec" inside reader 'ps | grep -c "[s]leep 4321"'
ask "run has the service's volumes, directory and variables" \
	compose run --rm -T --no-deps slow sh -c 'head -1 /log/slow; pwd; echo $NAME; cat' <<<"piped"
ask "run returns the exit code" eval 'compose run --rm -T --no-deps reader sh -c "exit 7" </dev/null; echo $?'

await inside app 'test -e /dev/shm/start'
compose stop stubborn app >&2
settle "the stop signal" log app-signals
settle "a command that ignores the stop signal" log stubborn
compose restart slow >&2
settle "stop_signal" log slow-signals

await inside slow 'test -e /tmp/ready -a -e /dev/shm/start'
await sh -c '"$PROGRAM" ps slow | grep -w healthy'
start=$(inside slow 'rm /tmp/ready; cat /dev/shm/start')
settle "a container that turns unhealthy" inside slow "grep -q $start /dev/shm/start && echo stays || echo is replaced"
