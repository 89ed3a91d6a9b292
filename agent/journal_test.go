package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/agent/checkpoint"
	"mezzo/agent/core"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/testenv"
)

// TestPostponedCommit checks that changes wait for a later commit only while no effect waits for them, and not for long.
func TestPostponedCommit(t *testing.T) {
	cfg := Config{WorkDir: t.TempDir()}
	if err := os.Mkdir(filepath.Dir(journalPath(cfg.WorkDir)), 0o700); err != nil {
		t.Fatal(err)
	}
	j, _, err := openJournal(cfg, "test", false /* isNew */, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer j.close()
	save, now := core.Save{Key: core.Key{Kind: core.LifeRecord, ID: "c"}}, time.Now()
	j.add(save)
	wantEqual(t, "postponed without an effect", j.postpone(now), true)
	j.add(save)
	wantEqual(t, "postponed after another change", j.postpone(now.Add(maxPostponement/2)), true)
	wantEqual(t, "postponed at the limit for the first change", j.postpone(now.Add(maxPostponement)), false)
	j.commit()
	wantEqual(t, "a timer after the commit", j.wake() != nil, false)
	j.add(save)
	j.add(core.Launch{})
	wantEqual(t, "postponed before a launch", j.postpone(now), false)
}

// TestLoopPostpones checks that the loop postpones a change, and that the change reaches the disk without a further event.
func TestLoopPostpones(t *testing.T) {
	m := startMaster(t)
	a := startAgent(t, m.addr, func(c *Config) { c.UsageInterval = time.Hour })
	s := m.accept()
	s.welcome("a1")
	s.run("t1", "sleep")
	s.expect(v1.TaskState_TASK_STARTING)
	s.expect(v1.TaskState_TASK_RUNNING)
	disk := &countedDisk{}
	a.onLoop(func() {
		l := a.loop
		l.flush()
		l.commit()
		disk.recordStore, l.journal.disk = l.journal.disk, disk
		l.enqueue([]core.Effect{core.Save{Key: core.Key{Kind: core.LifeRecord, ID: "other"}}})
		l.flush()
		wantEqual(t, "commits for a change without an effect", disk.commits.Load(), 0)
	})
	testenv.Until(t, "a commit", func() bool { return disk.commits.Load() > 0 })
}

// countedDisk counts the commits.
type countedDisk struct {
	recordStore
	commits atomic.Int32
}

func (d *countedDisk) Commit(c []checkpoint.Change) error {
	d.commits.Add(1)
	return d.recordStore.Commit(c)
}
