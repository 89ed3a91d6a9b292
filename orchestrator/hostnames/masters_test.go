package hostnames_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/orchestrator/hostnames"
	"mezzo/replog/state"
)

func (w *world) Fetch(_ context.Context, name string) (state.Variable, error) {
	return state.Restore(name, w.stored[name].Version(), w.stored[name].Value()), nil
}

// TestNamesOfSilentMaster claims a name from the certificate of a master that has gone down, under a new leader.
func TestNamesOfSilentMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{machines: []hostnames.Machine{{Title: "master m1", Names: []string{"m1", "ops.example.org"}, Remembered: true}}}
		go w.lead(t).Run()
		<-time.After(time.Minute + time.Second) // on synctest's clock
		synctest.Wait()
		w.machines = []hostnames.Machine{{Title: "master m1", Names: []string{"m1"}, Remembered: true, Silent: true}}
		r := w.lead(t)
		check := func(name string) error {
			return r.Check(t.Context(), access.NewPolicy(nil), access.Caller{Principal: "ann", Level: access.Admin}, "shop", []string{name})
		}
		want(t, check("ops.example.org"), errs.Conflict)
		w.machines[0].Silent = false // It has a new certificate.
		want(t, check("ops.example.org"), nil)
	})
}
