package progress

import (
	"testing"
	"time"

	"mezzo/api/wire/link"
)

var start = time.Unix(1e9, 0)

// attached returns the Tracker of a disk after a Welcome and its first mark, and what it has saved.
func attached(disk []byte, known uint64) (t Tracker, saved []byte, reverted bool) {
	t = Load(disk)
	reverted = t.Attached(start, known)
	t.Marked(&link.Mark{Position: 1})
	saved = t.Value(false)
	t.Saved()
	return t, saved, reverted
}

func TestMarkJoinsCommits(t *testing.T) {
	tr, _, _ := attached(nil, 0)
	tr.Marked(&link.Mark{Position: 2})
	if v := tr.Value(false); v != nil {
		t.Errorf("a mark alone causes the write %s", v)
	}
	if again := Load(tr.Value(true)); again.ForHello().GetPosition() != 2 {
		t.Errorf("the commit of a launch has the mark %v", again.Mark)
	}
	tr.Saved()
	tr.Marked(&link.Mark{Position: 3})
	serial := tr.Serial
	tr.Tick(start.Add(time.Hour), false /* hasVolumes */)
	// Otherwise the leader would save the serial, which changes the mark again.
	if again := Load(tr.Value(false)); again.ForHello().GetPosition() != 3 || again.Serial != serial {
		t.Errorf("a Ping saves %+v, want the serial %d", again.record, serial)
	}
	tr.Saved()
	if tr.Tick(start.Add(2*time.Hour), false); tr.Value(false) != nil {
		t.Error("an idle agent without volumes writes")
	}
}

func TestRevertedDisk(t *testing.T) {
	tr, old, _ := attached(nil, 0)
	tr.Tick(start.Add(raiseInterval), true /* hasVolumes */)
	current, known := tr.Value(false), tr.Serial
	if _, _, reverted := attached(current, known); reverted {
		t.Error("a restart counts as a revert")
	}
	alone := Load(old)
	for range 10 { // The agent ends the tasks that it has lost, before it reaches a master.
		if v := alone.Value(true); v != nil {
			old = v
		}
	}
	tr, saved, reverted := attached(old, known)
	if !reverted {
		t.Fatal("an older disk is not noticed")
	}
	if tr, _, reverted = attached(saved, tr.Serial); reverted || tr.Reverted != start.Unix() {
		t.Errorf("after a restart, the revert is new: %t, and has the time %d", reverted, tr.Reverted)
	}
	for _, step := range []struct {
		after time.Duration
		want  int64
	}{{noticeTime - time.Second, start.Unix()}, {noticeTime, 0}} {
		if tr.Tick(start.Add(step.after), true); tr.Reverted != step.want {
			t.Errorf("after %v, the agent reports %d", step.after, tr.Reverted)
		}
	}
}
