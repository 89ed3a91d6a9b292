package robustness

import (
	"fmt"
	"strings"
	"time"

	"mezzo/test/harness/netns"
	"mezzo/test/robustness/checker"
)

// disksEvery says which seeds end with playOldDisks: 3, 7, 11 and so on. So does each seed with -only=disks.
const disksEvery = 4

// playOldDisks puts the disks of all masters back, after a user has deployed further releases. It runs when the other users have
// ended, because their guarantees assume that nobody restores the masters.
func playOldDisks(u *user) {
	release := 0
	deploy := func() {
		release++
		db := u.service(fmt.Sprint("probe release ", release))
		db["volumes"] = []string{"data:/data"}
		u.writeCompose(u.name, object{"db": db}, object{"data": object{}})
		u.mustWork(u.mezzo("up"))
	}
	onAll := func(steps ...func(*netns.Host)) {
		for _, step := range steps {
			for _, h := range u.Masters {
				step(h)
			}
		}
	}
	deploy()
	onAll((*netns.Host).FreezeMaster, (*netns.Host).CopyMasterDisk, (*netns.Host).ThawMaster)
	u.injectFaults(u.r, u.r.IntN(2))
	for range 1 + u.r.IntN(2) {
		deploy()
	}

	u.record(checker.Event{Kind: checker.DisksReverted, Text: "the disks of all masters go back"})
	onAll((*netns.Host).KillMaster, (*netns.Host).RevertMasterDisk, func(h *netns.Host) { h.StartMaster() })
	u.Until("the cluster has recovered", u.isWell)
	<-time.After(between(u.r, 3*time.Second, 10*time.Second)) // Masters that have noticed nothing need time to do harm.
	u.mezzo("services")
	u.record(checker.Event{Kind: checker.Resuming, Text: "an admin ends the pause"})
	if out := u.Mezzo("admin", "backup", "resume", "--yes"); !strings.Contains(out, "The pause is over") {
		u.t.Errorf("the cluster was not paused:\n%s", out)
	}
	u.Until("the cluster has recovered", u.isWell)
	deploy()
}
