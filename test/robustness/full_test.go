package robustness

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"mezzo/test/harness/netns"
	"mezzo/test/robustness/checker"
)

const (
	// fullEvery says which seeds end with playFull: 2, 7, 12 and so on. So does each seed with -only=full.
	fullEvery = 5
	// crowd is how many tasks of one team playFull asks of one agent. That is more than a subnet of 256 addresses holds.
	crowd = 300
)

// playFull fills one agent with tasks, and then lets another program fill its disk while an array with an upload starts there. No
// program fails, so each element must finish, without a retry. It runs when the other users have ended, because a short disk may cost
// them their results.
func playFull(u *user) {
	h := pick(u.r, u.Agents...)
	setOthers := func(verb string) {
		for _, other := range netns.Without(u.Agents, h) {
			u.Mezzo("agents", verb, other.Name)
		}
	}
	setOthers("deactivate")
	submit := func(elements int, flags, duration string) (name, id string) {
		name = u.newName("full")
		r := u.mezzo("run -d --name=%s --array=%d --cpus=0.01 --mem=32 %s -e RECORDER=%s -e OWNER=%s "+
			"upload://probe probe job %[1]s %[6]s 0", name, elements, flags, u.recorder, u.name, duration)
		u.mustWork(r)
		u.record(checker.Event{Kind: checker.Accepted, Name: name, Count: elements, MustWork: true})
		return name, regexp.MustCompile(name + `-\w+`).FindString(r.output)
	}
	finish := func(name, id string) {
		// The array as a whole may take longer than a command may.
		for ended := false; !ended; {
			before := len(u.since(0))
			u.Until(name+" makes progress", func() bool {
				ended = !strings.Contains(u.Mezzo("queue", "--team="+u.team), id)
				return ended || len(u.since(0)) > before
			})
		}
		u.await(name, id)
	}
	finish(submit(crowd, pick(u.r, "", "--preemptible"), "45s"))

	input := make([]byte, 200<<20)
	_, _ = rand.Read(input) // it never fails
	u.check(os.WriteFile(filepath.Join(u.dir, "input"), input, 0o644))
	name, id := submit(12, "--upload --hold", "2s")
	left := pick(u.r, 100, 300, 500)
	u.record(checker.Event{Kind: checker.DaemonFails, Text: fmt.Sprintf("the disk of %s has only %d MiB left", h.Name, left)})
	h.Sh(fmt.Sprintf("cd %s; fallocate -l $(($(df -m --output=avail . | tail -n 1) - %d))M filler", h.Disk, left))
	u.mustWork(u.mezzo("queue release %s", id))
	u.Until(name+" has met the short disk", func() bool {
		out := u.mezzo("queue -o json").output
		return !strings.Contains(out, id) || strings.Contains(out, "could not start") || strings.Contains(out, "DISK_FULL")
	})
	h.FreeDisk()
	finish(name, id)
	setOthers("reactivate")
	u.Until("the cluster has recovered", u.isWell)
	u.record(checker.Event{Kind: checker.Recovered, Text: "the cluster has recovered"})
}

// countUnstarted records how many tasks of a job have failed for good before their program began, by mezzo's own account.
func (u *user) countUnstarted(name, id string) {
	out := u.mezzo("queue %s -o json", id).output
	if n := strings.Count(out, `"container_launch_failed"`); n > 0 {
		u.record(checker.Event{Kind: checker.Unstarted, Name: name, Count: n, Output: out})
	}
}
