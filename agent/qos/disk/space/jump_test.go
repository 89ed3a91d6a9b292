package space

import (
	"testing"
	"time"
)

// TestOnlyTheJumperIsSuspected lets a neighbour take the whole disk. That puts a large database beyond its share too, also for an agent
// that has just restarted.
func TestOnlyTheJumperIsSuspected(t *testing.T) {
	for _, restart := range []bool{false, true} {
		w := newWorld(90 * gib)
		db, hog := w.add("db", 0), w.add("hog", 0)
		db.Tenant, hog.Tenant = "shop", "blog"
		w.write(db, 60*gib)
		db.MeasuredAt, db.Used = w.now, db.real // as at its next interval
		w.settle()
		if w.Jumps.Least != 0 {
			t.Fatalf("a disk with room has jumps: %+v", w.Jumps)
		}
		w.write(hog, 30*gib)
		if restart {
			w.Policy, db.Adopted = Policy{}, true
		}
		w.settle()
		w.settle()
		if j := w.Jumps; !w.OverShare["shop"] || j.Bytes["db"] != 0 || j.Bytes["hog"] < 29*gib {
			t.Errorf("restart %t: the jumps are %+v, and %v are beyond their share", restart, j, w.OverShare)
		}
	}
}

func TestBanGrowsAndExpires(t *testing.T) {
	var b Ban
	now := time.Unix(1e9, 0)
	for _, step := range []struct{ after, want time.Duration }{
		{0, 10 * time.Minute}, {time.Minute, 9 * time.Minute}, {time.Hour, 20 * time.Minute}, {48 * time.Hour, 10 * time.Minute},
	} {
		now = now.Add(step.after)
		if b = b.Renew(now); b.Until.Sub(now) != step.want {
			t.Errorf("after %v, the ban lasts %v, want %v", step.after, b.Until.Sub(now), step.want)
		}
	}
}
