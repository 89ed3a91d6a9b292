package snapshots

import (
	"slices"
	"strings"
	"testing"

	"mezzo/api/mezzo/volumes"
)

// crowdedWorld has the volumes x and y, with four default snapshots each on the agent b, and a manual one of x. Deleting a snapshot
// frees one byte.
func crowdedWorld(t *testing.T) *world {
	w := newWorld(t)
	w.play("volume y; upgraded; pass 1m; snapshot x; pass 1m")
	for range 3 {
		w.play("soon x; pass 1m; soon y; pass 1m")
		for _, cat := range w.c.catalogs { // so that retention keeps them all
			cat.entries[0].Dated = epoch.AddDate(0, 0, len(cat.entries))
			cat.saveEntry(cat.entries[0])
		}
	}
	w.wantStored("at first", "b/x: s1 s3 s4 s6 s8", "b/y: s2 s5 s7 s9")
	return w
}

func (w *world) wantStored(when string, want ...string) {
	w.t.Helper()
	var got []string
	for key, all := range w.stored {
		text := key + ":"
		for _, s := range all {
			text += " " + s.ID
		}
		got = append(got, text)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.t.Fatalf("%s, the stores have %q, want %q; the log:\n%s", when, got, want, strings.Join(w.log, "\n"))
	}
}

func TestOldestSnapshotsGiveWay(t *testing.T) {
	w := crowdedWorld(t)
	w.c.SetExcess("b", volumes.Excess{Bytes: 3})
	w.play("pass 15s")
	w.wantStored("after one round", "b/x: s3 s6 s8", "b/y: s5 s7 s9")
	w.c.SetExcess("b", volumes.Excess{})
	w.play("pass 2m")
	w.wantStored("when the agent is content", "b/x: s3 s6 s8", "b/y: s5 s7 s9")

	w.c.SetExcess("b", volumes.Excess{Bytes: 1, Urgent: true})
	w.play("pass 5m")
	w.wantStored("when the agent wants all its space", "b/x: s3 s8", "b/y: s9")
	w.play("agent c; pass 5m")
	w.wantStored("with another agent", "b/x: s3", "c/x: s10", "c/y: s11")
}

func TestSomeSnapshotsNeverGiveWay(t *testing.T) {
	w := crowdedWorld(t)
	w.play("protect x keep=50; damage s9; verify y s9; fail take other; pass 1m")
	w.c.SetExcess("b", volumes.Excess{Bytes: 100})
	w.play("pass 5m")
	w.wantStored("with a chosen policy, and a damaged last snapshot", "b/x: s1 s3 s4 s6 s8", "b/y: s7 s9")
}

func TestRefusedSnapshotDisplacesOlderOnes(t *testing.T) {
	w := crowdedWorld(t)
	w.play("fail take full; soon y; pass 30s")
	w.wantStored("after one refusal", "b/x: s1 s3 s4 s6 s8", "b/y: s7 s9")
	log := w.play("pass 5m")
	w.wantStored("after more", "b/x: s1 s3 s4 s6 s8", "b/y: s9")
	if takes := strings.Count(log, "take b/y"); takes != 2 || !strings.HasSuffix(log, "prune b/y") {
		t.Errorf("want two more attempts, and the removal of what the last one has uploaded:\n%s", log)
	}
}
