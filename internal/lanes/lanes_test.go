package lanes

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(1)
		enter := func(key string, want bool) (leave func()) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			leave, err := l.Enter(ctx, key)
			if (err == nil) != want {
				t.Fatalf("enter %s: %v", key, err)
			}
			return leave
		}
		leave := enter("slow", true)
		enter("slow", false)
		enter("other", true)()
		leave()
		leave()
		enter("slow", true)()
		if len(l.byKey) > 0 {
			t.Errorf("%d lanes are left", len(l.byKey))
		}
	})
}
