package disk

import (
	"context"
	"errors"
	"testing"

	"mezzo/agent/qos/disk/space"
	"mezzo/internal/testenv"
)

// TestReservationsDisplaceDefaultSnapshots checks space that tasks have reserved, although df shows it as free.
func TestReservationsDisplaceDefaultSnapshots(t *testing.T) {
	const all = 1 << 55
	m := New(Config{WorkDir: t.TempDir()})
	for _, s := range []Status{{PromisedBytes: all}, {MissingBytes: all}, {}} {
		m.status.Store(&s)
		if budget, err := m.Budget("", mib); err != nil || (budget == 0) != (s.PromisedBytes+s.MissingBytes > 0) {
			t.Errorf("with %d bytes pledged and %d missing, the budget is %d: %v", s.PromisedBytes, s.MissingBytes, budget, err)
		}
	}
	grant, err := m.Admit(t.Context(), Request{Purpose: space.ForStaging})
	if err != nil {
		t.Fatal(err)
	}
	defer grant.Release()
	m.status.Store(&Status{PromisedBytes: all})
	testenv.Until(t, "the snapshot must give up its scratch files", func() bool { return errors.Is(context.Cause(grant.Context), ErrNeeded) })
}
