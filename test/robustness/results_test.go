package robustness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"mezzo/test/harness/netns"
	"mezzo/test/robustness/checker"
)

const (
	sweepElements = 6
	// lossEvery says which seeds end with a machine that is lost just after its elements have succeeded.
	lossEvery = 4
)

// producer is a job whose programs write results.
type producer struct {
	name     string
	elements int // or ranks; 0 for a single job
}

// playResults runs preemptible arrays, preempts them, and collects their results again and again, also while they run. It does the
// same with single jobs and gangs. Some jobs get an uploaded directory, and some wait for an earlier job.
func playResults(u *user) {
	var jobs []producer
	u.steps(6, func() {
		switch {
		case len(jobs) == 0 || len(jobs) < 4 && u.chance(40):
			if job, ok := u.submitAny(jobs); ok {
				jobs = append(jobs, job)
			}
		case u.chance(20):
			u.mezzo("queue retry --missing %s", pick(u.r, jobs...).name)
		default:
			u.collect(pick(u.r, jobs...))
		}
	})
	for _, job := range slices.Backward(jobs) { // so that some prerequisites have failed still
		u.collectAll(job, len(jobs))
	}
}

// submitAny submits a random job, which may wait for one of the earlier ones. The first job is an array.
func (u *user) submitAny(earlier []producer) (_ producer, ok bool) {
	flags := pick(u.r, "", "--upload")
	if len(earlier) > 0 && u.chance(40) {
		flags += " --after=" + pick(u.r, earlier...).name
	}
	switch kind := pick(u.r, "array", "gang", "single"); {
	case len(earlier) == 0 || kind == "array":
		defer u.preempt()
		return u.submitProducer(sweepElements, fmt.Sprintf("--array=%d --retries=1 --preemptible --cpus=4 --mem=32 %s", sweepElements, flags), "3s 20")
	case kind == "gang":
		return u.submitProducer(2, "--gang=2 "+u.size()+" "+flags, "1s 20")
	default:
		return u.submitProducer(0, u.size()+" "+flags, "1s 30")
	}
}

// playLostResults turns a machine off before its results can have reached the disk. The user collects them while the machine is away,
// and after its return. That would disturb the other users, so it follows them.
func playLostResults(u *user) {
	var jobs []producer
	for _, kind := range []struct {
		elements int
		flags    string
	}{{sweepElements, fmt.Sprint("--cpus=8 --array=", sweepElements)}, {len(u.Agents), fmt.Sprint("--cpus=9 --gang=", len(u.Agents))}, {0, ""}} {
		job, _ := u.submitProducer(kind.elements, kind.flags, "1s 0")
		jobs = append(jobs, job)
	}
	for _, job := range jobs {
		u.mustWork(u.mezzo("queue wait %s", job.name))
	}
	h := pick(u.r, netns.Without(u.Agents, u.Leader())...)
	u.world.record(checker.Event{Kind: checker.MachineFails, Text: h.Name + " loses power"})
	h.PowerOff()
	for _, job := range jobs {
		u.collect(job)
	}
	h.PowerOn()
	u.Until("the cluster has recovered", u.isWell)
	u.world.record(checker.Event{Kind: checker.Recovered, Text: "the cluster has recovered"})
	for _, job := range jobs {
		u.collectAll(job, 1)
	}
}

// submitProducer submits a job that runs `probe result` with some arguments. ok is false if the command has failed.
func (u *user) submitProducer(elements int, flags, arguments string) (job producer, ok bool) {
	job = producer{u.newName(u.name + "-sweep"), elements}
	if strings.Contains(flags, "--upload") {
		u.write("input", "the input of "+job.name)
		digest, _ := checker.Digest(strings.NewReader("the input of " + job.name)) // this reader never fails
		u.record(checker.Event{Kind: checker.Sending, Name: job.name, Data: digest})
		flags += " -e UPLOADED=1"
	}
	r := u.mezzo("run -d --name=%s %s -e RECORDER=%s -e OWNER=%s upload://probe probe result %[1]s %[5]s",
		job.name, flags, u.recorder, u.name, arguments)
	return job, r.code == 0
}

// preempt takes most CPUs of each machine for a moment. The other users' tasks still fit.
func (u *user) preempt() {
	<-time.After(between(u.r, time.Second, 3*time.Second))
	u.mezzo("run -d --array=%d --cpus=13 --mem=32 upload://probe probe nothing", len(u.Agents))
}

// collect copies the results of a job, and records what the destination contains afterwards. The destination lies outside the user's
// directory, which jobs upload.
func (u *user) collect(job producer) result {
	destination := u.dir + "-" + job.name
	target := destination
	if job.elements == 0 {
		// Only a single job that has succeeded has results. And as with cp(1), a copy into an existing directory gets another path.
		if r := u.mezzo("queue wait %s", job.name); r.code != 0 {
			r.output += u.mezzo("queue %s", job.name).output
			return r
		}
		target += "/0"
		if err := errors.Join(os.MkdirAll(destination, 0o755), os.RemoveAll(target)); err != nil {
			u.t.Error(err)
		}
	}
	r := u.mezzo("cp %s:out %s", job.name, target)
	folders, _ := filepath.Glob(filepath.Join(destination, "[^.]*"))
	for _, folder := range folders {
		digest, err := checker.DigestTree(os.DirFS(folder))
		if err != nil {
			digest = err.Error()
		}
		u.record(checker.Event{Kind: checker.Fetched, Name: job.name, Replica: filepath.Base(folder), Data: digest})
	}
	u.record(checker.Event{Kind: checker.Collected, Name: job.name, Count: max(job.elements, 1), Code: r.code})
	return r
}

// collectAll follows the next steps of `mezzo cp` until it succeeds. No program fails any more, so each job in a chain of
// prerequisites needs at most three rounds: to wait for what runs, to retry what has failed or is lost, and to wait again.
func (u *user) collectAll(job producer, longestChain int) {
	r := u.collect(job)
	if r.code != 0 { // A retry would hide those failures.
		u.countUnstarted(job.name, job.name)
	}
	for round := 0; r.code != 0 && round < 3*longestChain; round++ {
		u.follow(r)
		r = u.collect(job)
	}
	u.mustWork(r)
}
