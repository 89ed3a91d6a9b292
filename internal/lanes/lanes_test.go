package lanes

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestLanes checks that a full lane blocks only its own key, that leave is idempotent, and that
// unused lanes are deleted.
func TestLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(1) // each key has a semaphore (its lane) with one slot
		enter := func(key string, wantOK bool) (leave func()) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			leave, err := l.Enter(ctx, key)
			if (err == nil) != wantOK {
				t.Fatalf("Enter(%q) = %v, want success: %t", key, err, wantOK)
			}
			return leave
		}
		leave := enter("slow", true)
		enter("slow", false)   // times out, because the lane is full
		enter("other", true)() // enters and leaves at once
		leave()
		leave() // does nothing
		enter("slow", true)()
		if len(l.byKey) > 0 {
			t.Errorf("%d lanes are left", len(l.byKey))
		}
	})
}
