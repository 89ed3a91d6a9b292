package loglevel

import (
	"errors"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/errs"
)

// TestSet checks Set, which for any verbosity above 0 temporarily overrides the base level with
// debug. The override must expire, a later Set must replace or cancel it, and out-of-range arguments
// must be rejected.
func TestSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(slog.LevelWarn)
		expect := func(verbosity uint32, level slog.Level) {
			t.Helper()
			if l.Verbosity() != verbosity || l.Level() != level {
				t.Errorf("verbosity %d, level %v, want %d, %v", l.Verbosity(), l.Level(), verbosity, level)
			}
		}
		set := func(verbosity uint32, d time.Duration) {
			t.Helper()
			if err := l.Set(verbosity, d); err != nil {
				t.Fatal(err)
			}
		}
		advance := func(d time.Duration) {
			<-time.After(d)
			synctest.Wait()
		}
		expect(0, slog.LevelWarn)
		set(2, time.Minute)
		expect(2, slog.LevelDebug)
		advance(50 * time.Second)
		set(1, time.Minute)
		advance(50 * time.Second)
		expect(1, slog.LevelDebug) // the first override would have expired by now
		advance(11 * time.Second)  // 61 s after the second Set
		expect(0, slog.LevelWarn)
		set(1, time.Minute)
		set(0, time.Minute) // cancels the override
		expect(0, slog.LevelWarn)
	})
	for _, c := range []struct {
		verbosity uint32
		duration  time.Duration
	}{{MaxVerbosity + 1, time.Second}, {1, -1}, {1, MaxDuration + time.Hour}} {
		if err := New(slog.LevelInfo).Set(c.verbosity, c.duration); !errors.Is(err, errs.Invalid) {
			t.Errorf("Set(%+v) = %v, want errs.Invalid", c, err)
		}
	}
}

// TestServe checks reading and setting the verbosity through /logging/toggle, including with a nil
// Level.
func TestServe(t *testing.T) {
	l := New(slog.LevelInfo)
	request := func(method, query string, status int, wantBody string) {
		t.Helper()
		w := httptest.NewRecorder()
		Serve(w, httptest.NewRequest(method, "/logging/toggle"+query, nil), l)
		if w.Code != status || !strings.Contains(w.Body.String(), wantBody) {
			t.Errorf("%s %s: %d %s, want %d with %q", method, query, w.Code, w.Body, status, wantBody)
		}
	}
	request("GET", "", 200, "0")
	request("POST", "?level=2&duration=10mins", 200, "")
	request("GET", "", 200, "2")
	request("GET", "?level=0&duration=1secs", 200, "") // GET sets the level too
	request("GET", "?level=9&duration=1secs", 400, "at most 3")
	request("GET", "?level=1&duration=-1secs", 400, "")
	request("GET", "", 200, "0") // the rejected requests changed nothing
	l = nil                      // a process whose level is fixed
	request("GET", "", 200, "0")
	request("GET", "?level=1&duration=1secs", 501, "cannot be changed")
}
