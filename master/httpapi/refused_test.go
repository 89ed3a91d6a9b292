package httpapi

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access/guard"
	"mezzo/master/core"
)

// refusingLoop is a Loop whose framework always has refused roles. It counts the reviews.
type refusingLoop struct {
	Loop
	reviews atomic.Int32
}

func (l *refusingLoop) Ask(string, core.Event) (core.Reply, error) {
	l.reviews.Add(1)
	return core.Reply{RolesRefused: true}, nil
}

// TestRoleReviewPace checks that a framework with refused roles rarely occupies the core, unless the rules change.
func TestRoleReviewPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rules := filepath.Join(t.TempDir(), "acls")
		setRules := func(text string) {
			if err := os.WriteFile(rules, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		setRules(`{"permissive": false}`)
		g, err := guard.New(guard.Config{Rules: rules}, guard.Deps{Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		l := &refusingLoop{}
		h := &schedulerAPI{guard: g, loop: func() Loop { return l }}
		expect := func(after time.Duration, when string, want int32) {
			t.Helper()
			<-time.After(after) // on the fake clock of synctest
			synctest.Wait()
			if got := l.reviews.Swap(0); got != want {
				t.Errorf("%s: got %d reviews, want %d", when, got, want)
			}
		}
		h.newRoleReview(t.Context(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil), "account", "stream")()
		expect(0, "at the start", 1)
		expect(2*maxRoleReviewInterval, "without a change of the rules", 2)
		setRules(`{"permissive": true}`)
		expect(3*roleReviewInterval, "after a change of the rules", 1)
	})
}
