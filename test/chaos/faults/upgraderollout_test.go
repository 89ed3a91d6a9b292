package faults

import (
	"fmt"
	"strings"
)

// rollingFile is a project in two versions. Its arguments are the image and the version. Each process that sleeps has its own number.
// A new task of web becomes ready once its gate has ended. worker and steady have no restart, port or health check.
const rollingFile = `name: rolling
x-task: &task {image: %q, stop_signal: SIGKILL}
services:
  web:
    <<: *task
    command: [sh, -c, "[ %[2]d = 1 ] || sleep 6161616; touch /tmp/ready; exec sleep 626262%[2]d"]
    healthcheck: {test: [CMD, test, -e, /tmp/ready], interval: 1s, start_period: 1h}
    deploy: {replicas: 2, update_config: {monitor: 100ms}}
    x-mezzo: {update_deadline: 1h}
  worker: {<<: *task, command: [sh, -c, "sleep 636363%[2]d; exit 1"], deploy: {update_config: {monitor: 100ms}}}
  steady: {<<: *task, command: [sh, -c, "sleep 6464646; exit 1"], deploy: {update_config: {monitor: 100ms}}}
`

// The processes of rollingFile.
const (
	gateProcess   = "^sleep 6161616"
	oldWebProcess = "^sleep 6262621"
	newWebProcess = "^sleep 6262622"
	workerProcess = "^sleep 6363632"
	steadyProcess = "^sleep 6464646"
)

// rolling is the project of rollingFile, whose second release is in progress during the whole upgrade.
type rolling struct{ *upgrade }

// startRolling lets the older release begin the rollout.
func startRolling(u *upgrade) rolling {
	r := rolling{u}
	u.retry(*older, "up", "-f", r.file(1))
	u.retry(*older, "up", "--detach", "-f", r.file(2))
	u.Until("the rollout is halfway", func() bool { return r.count(gateProcess) == 1 && r.count(workerProcess) == 1 })
	return r
}

func (r rolling) file(version int) string {
	return r.Write("rolling.yaml", fmt.Sprintf(rollingFile, r.image, version))
}

func (r rolling) list(pattern string) (all string) {
	for _, a := range r.Agents {
		all += a.Processes(pattern)
	}
	return all
}

func (r rolling) count(pattern string) int { return strings.Count(r.list(pattern), "\n") }

func (r rolling) end(pattern string) {
	for _, a := range r.Agents {
		for line := range strings.Lines(a.Processes(pattern)) {
			a.Run("kill", "-KILL", strings.Fields(line)[0])
		}
	}
}

// finish lets the rollout go on, and waits until it has replaced all replicas.
func (r rolling) finish() {
	if r.count(gateProcess) != 1 || r.count(newWebProcess) != 0 {
		r.t.Fatalf("the rollout has not waited:\n%s", r.list("^sleep 6[1-4]"))
	}
	r.Until("the rollout has ended", func() bool {
		r.end(gateProcess)
		return r.count(newWebProcess) == 2 && r.count(oldWebProcess) == 0
	})
}

// restartsAfterFailure checks that the services without a restart policy still have the one that the older release has given them.
func (r rolling) restartsAfterFailure(when string) {
	for _, pattern := range []string{workerProcess, steadyProcess} {
		r.Until(pattern+" runs "+when, func() bool { return r.count(pattern) == 1 })
		failed := r.list(pattern)
		r.end(pattern)
		r.Until(pattern+" is restarted "+when, func() bool { now := r.list(pattern); return now != "" && now != failed })
	}
}

// keepsPolicies checks that neither the upgrade nor a restart changes a restart policy, and that the next `mezzo up` asks first.
func (r rolling) keepsPolicies() {
	r.restartsAfterFailure("after the upgrade")
	r.retry(r.newer, "restart", "rolling/steady")
	p := r.Client.Spawn(r.commandLine(r.newer, []string{"up", "-f", r.file(2)})...)
	if p.Wait() == 0 {
		r.t.Errorf("mezzo up has not asked: %s", p.Output())
	}
	r.Expect("the question", p.Output(), "steady would no longer be restarted", "worker would no longer be restarted")
	r.restartsAfterFailure("after a restart and a question")
	r.retry(r.newer, "down", "rolling")
}
