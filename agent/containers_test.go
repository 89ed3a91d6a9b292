package agent

import (
	"fmt"
	"testing"

	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/images"
	"mezzo/internal/testenv"
)

// TestStalledPullsDontBlockLaunches fills all launch slots with tasks whose pull never ends.
func TestStalledPullsDontBlockLaunches(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, nil)
	s := m.accept()
	s.welcome("a1")
	for i := range maxLaunches {
		s.run(ids.TaskID(fmt.Sprint("stalled", i)), "pull")
		s.nextUpdate() // without an acknowledgement, the task sends no new ones
	}
	testenv.Until(t, "all pulls have stalled", func() bool {
		n := 0
		for id := range a.loop.containers.releases.Range {
			a.Progress(id.(ids.ContainerID), images.Progress{Problem: "stalled"})
			n++
		}
		return n == maxLaunches
	})
	s.run("healthy", "sleep")
	testenv.Until(t, "the healthy task runs", func() bool {
		u := s.nextUpdate()
		s.ack(u)
		return u.GetStatus().GetState() == v1.TaskState_TASK_RUNNING
	})
}
