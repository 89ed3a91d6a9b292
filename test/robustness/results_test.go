package robustness

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"mezzo/test/harness/netns"
	"mezzo/test/robustness/checker"
)

const (
	sweepElements = 6
	// lossEvery says which seeds end with a machine that is lost just after its elements have succeeded.
	lossEvery = 4
)

// playResults runs preemptible arrays, preempts them, and collects their results again and again, also while they run.
func playResults(u *user) {
	var names []string
	u.steps(4, func() {
		switch {
		case len(names) == 0 || len(names) < 4 && u.chance(25):
			if name := u.submitSweep("--preemptible --cpus=4", "3s 20"); name != "" {
				names = append(names, name)
				u.preempt()
			}
		case u.chance(20):
			u.mezzo("queue retry --missing %s", pick(u.r, names...))
		default:
			u.collect(pick(u.r, names...))
		}
	})
	for _, name := range names {
		u.collectAll(name)
	}
}

// playLostResults turns a machine off before its results can have reached the disk. The user collects them while the machine is away,
// and after its return. That would disturb the other users, so it follows them.
func playLostResults(u *user) {
	name := u.submitSweep("--cpus=8", "1s 0")
	u.mustWork(u.mezzo("queue wait %s", name))
	h := pick(u.r, netns.Without(u.Agents, u.Leader())...)
	u.world.record(checker.Event{Kind: checker.MachineFails, Text: h.Name + " loses power"})
	h.PowerOff()
	u.collect(name)
	h.PowerOn()
	u.Until("the cluster has recovered", u.isWell)
	u.world.record(checker.Event{Kind: checker.Recovered, Text: "the cluster has recovered"})
	u.collectAll(name)
}

// submitSweep submits an array that runs `probe result` with some arguments. It returns its name, or "" if the command has failed.
func (u *user) submitSweep(flags, arguments string) string {
	name := u.newName(u.name + "-sweep")
	if u.mezzo("run -d --name=%s --array=%d --retries=1 %s --mem=32 -e RECORDER=%s -e OWNER=%s upload://probe probe result %[1]s %[6]s",
		name, sweepElements, flags, u.recorder, u.name, arguments).code != 0 {
		return ""
	}
	return name
}

// preempt takes most CPUs of each machine for a moment. The other users' tasks still fit.
func (u *user) preempt() {
	<-time.After(between(u.r, time.Second, 3*time.Second))
	u.mezzo("run -d --array=%d --cpus=13 --mem=32 upload://probe probe nothing", len(u.Agents))
}

// collect copies the results of an array, and records what the destination contains afterwards.
func (u *user) collect(name string) result {
	r := u.mezzo("cp %s:out %[1]s", name)
	folders, _ := filepath.Glob(filepath.Join(u.dir, name, "[^.]*"))
	for _, folder := range folders {
		digest, err := checker.DigestTree(os.DirFS(folder))
		if err != nil {
			digest = err.Error()
		}
		u.record(checker.Event{Kind: checker.Fetched, Name: name, Replica: filepath.Base(folder), Data: digest})
	}
	u.record(checker.Event{Kind: checker.Collected, Name: name, Count: sweepElements, Code: r.code})
	return r
}

var queueStep = regexp.MustCompile("`mezzo (queue [^`]+)`")

// collectAll follows the next steps of `mezzo cp` until it succeeds. A step can fail, because the programs fail at random.
func (u *user) collectAll(name string) {
	r := u.collect(name)
	for tries := 0; r.code != 0 && tries < 12; tries++ {
		steps := queueStep.FindAllStringSubmatch(r.output, -1)
		for _, step := range slices.Backward(steps) {
			u.mezzo("%s", step[1])
		}
		r = u.collect(name)
	}
	u.mustWork(r)
}
