package volume

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
)

// TestVolumesOfTheFirstRelease opens the files of release 0.1.0, in which only an installed copy has a label.
func TestVolumesOfTheFirstRelease(t *testing.T) {
	s, v := newStore(t)
	retained, damaged := s.Named(team, "db@5"), s.Named(team, "damaged")
	must(t, errors.Join(put(v.Data(), "new"), put(retained.Data(), "old"), put(damaged.Data(), "rows")))
	must(t, os.WriteFile(filepath.Join(v.Dir, labelFile), []byte(`{"snapshot":"s1","generation":5}`), 0o600))
	must(t, os.WriteFile(filepath.Join(damaged.Dir, labelFile), []byte(`{`), 0o600))
	openStore(s.cfg.WorkDir)
	first := identityOf(t, v)
	openStore(s.cfg.WorkDir)
	wantIdentity(t, v, first.ID, 5)
	if found, _ := stateOf(v.Dir); found.Snapshot != "s1" || identityOf(t, retained).ID == first.ID {
		t.Errorf("the label has lost its snapshot, or two copies have one ID: %+v", found)
	}
	must(t, start(t, damaged, labels.DataClaim{}, "empty"))
	wantError(t, start(t, damaged, order("X"), "empty"), errs.Corrupt)
	expect(t, v, "damaged=rows db=new db@5=old")
}
