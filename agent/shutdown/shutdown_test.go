package shutdown

import (
	"errors"
	"os"
	"testing"
)

// TestPrepare checks that Prepare starts an agent of its own exactly if no running one has stopped the tasks.
func TestPrepare(t *testing.T) {
	for name, c := range map[string]struct {
		answers    []bool // of the running agents
		wantAgents int
	}{
		"no agent runs":                 {nil, 1},
		"the agent stops its tasks":     {[]bool{true}, 0},
		"the agent ends before them":    {[]bool{false}, 1},
		"one of two agents does either": {[]bool{true, false}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			dir := socketDir(t)
			for i, answer := range c.answers {
				serve(t, dir, string(rune('a'+i)), answer)
			}
			agents := 0
			err := Prepare(t.Context(), dir, func() error {
				agents++
				return nil
			})
			if err != nil || agents != c.wantAgents {
				t.Errorf("it has started %d agents, want %d; error: %v", agents, c.wantAgents, err)
			}
		})
	}
}

// TestAgentIsStarting checks that Prepare asks again if another agent has the work_dir, but had no socket yet.
func TestAgentIsStarting(t *testing.T) {
	dir, agents := socketDir(t), 0
	err := Prepare(t.Context(), dir, func() error {
		agents++
		serve(t, dir, "a", true)
		return errors.New("the work_dir is locked")
	})
	if err != nil || agents != 1 {
		t.Errorf("it has started %d agents, want 1; error: %v", agents, err)
	}
}

// socketDir returns a directory whose path is short enough for a socket.
func socketDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "s")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// serve stands in for an agent that exits after the first request.
func serve(t *testing.T, dir, workDir string, stopsTasks bool) {
	asked := make(chan struct{}, 1)
	l, err := Listen(dir, workDir, func() { asked <- struct{}{} })
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		<-asked
		l.Close(stopsTasks)
	}()
}
