package containerizer

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/api/errs"
)

// TestLateOutput checks that Wait reports an exit only if the output is complete, or if its files say that it is not.
func TestLateOutput(t *testing.T) {
	for name, test := range map[string]struct {
		takes                time.Duration    // how long the rest of the output needs
		failures             map[string]error // by the engine's method
		lostExit             bool             // the shim has died before the container
		wantError, wantMarks bool
	}{
		"a busy machine":       {takes: 20 * time.Second},
		"a disk that hangs":    {takes: time.Hour, wantMarks: true},
		"a dead shim":          {failures: map[string]error{"drain": errs.NotFound}, wantMarks: true},
		"a lost exit code":     {lostExit: true, failures: map[string]error{"drain": errs.NotFound}, wantMarks: true},
		"a silent containerd":  {takes: time.Hour, failures: map[string]error{"find": errs.Unavailable}, wantError: true},
		"containerd's restart": {failures: map[string]error{"drain": errs.Unavailable}, wantError: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := fakeSpec(t, "c1")
			synctest.Test(t, func(t *testing.T) {
				c, e := newFake(t)
				if _, err := c.Launch(t.Context(), s); err != nil {
					t.Fatal(err)
				}
				e.outputTakes, e.fail = test.takes, func(call string) error { return test.failures[call] }
				e.end("c1", exit{at: time.Now(), unknown: test.lostExit})
				began := time.Now()
				toldAtOnce := false
				_, err := c.WaitAndTell(t.Context(), "c1", func() { toldAtOnce = time.Since(began) == 0 })
				if (err != nil) != test.wantError || errors.Is(err, errs.NotFound) {
					t.Fatalf("Wait returns %v", err)
				}
				if toldAtOnce == test.lostExit {
					t.Errorf("the caller has heard of an exit code before the last output: %t", toldAtOnce)
				}
				if test.wantError {
					e.outputTakes, e.fail = 0, func(string) error { return nil }
					if _, err := c.Wait(t.Context(), "c1"); err != nil {
						t.Fatalf("once containerd is back, Wait returns %v", err)
					}
				} else if !test.wantMarks && time.Since(began) < test.takes {
					t.Error("Wait has returned before the output was complete")
				}
			})
			for _, stream := range []string{"stdout", "stderr"} {
				st, err := os.Stat(filepath.Join(s.Sandbox, stream))
				if err != nil {
					t.Fatal(err)
				}
				if marked := st.Mode()&os.ModeSticky != 0; marked != test.wantMarks {
					t.Errorf("%s is marked as incomplete: %t", stream, marked)
				}
			}
		})
	}
}
