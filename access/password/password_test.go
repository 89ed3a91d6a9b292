package password_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"mezzo/access/password"
)

func TestHashes(t *testing.T) {
	slow := password.Hash("chosen")
	if !strings.HasPrefix(slow, "argon2id") || slow == password.Hash("chosen") {
		t.Errorf("%s is no salted slow hash", slow)
	}
	if !password.MatchesSlow(slow, "chosen") || password.MatchesSlow(slow, "other") || password.MatchesFast(slow, "chosen") {
		t.Error("the slow hash matches the wrong secrets")
	}
	secret, fast := password.Generate()
	if !password.MatchesFast(fast, secret) || password.MatchesFast(fast, "other") {
		t.Error("the fast hash matches the wrong secrets")
	}
	if password.MatchesSlow("", "") || password.MatchesFast("", "") {
		t.Error("a login without a secret accepts the empty one")
	}
}

// TestChecker checks when a Checker runs the expensive check.
func TestChecker(t *testing.T) {
	c := password.NewChecker[string](1)
	var checks atomic.Int64
	ask := func(principal, secret, stamp string, admit func() error) (bool, error) {
		_, right, err := c.Check(t.Context(), password.Question{Principal: principal, Secret: secret, Stamp: stamp, Admit: admit},
			func() (string, bool, error) {
				checks.Add(1)
				return "", principal == "ann" && secret == "right" && stamp == "1", nil
			})
		return right, err
	}
	admit := func() error { return nil }
	var callers sync.WaitGroup
	for range 50 {
		callers.Go(func() {
			for secret, want := range map[string]bool{"right": true, "outdated": false} {
				if right, err := ask("ann", secret, "1", admit); right != want || err != nil {
					t.Errorf("%s: %v, %v", secret, right, err)
				}
			}
		})
	}
	callers.Wait()
	if n := checks.Load(); n != 2 {
		t.Errorf("two secrets took %d checks", n)
	}
	for _, q := range [][3]string{{"ann", "right", "2"}, {"an", "nright", "1"}, {"1ann", "right", ""}} {
		if right, _ := ask(q[0], q[1], q[2], admit); right {
			t.Errorf("%q gets the answer to another question", q)
		}
	}

	// Guesses that arrive together must not all pass the limit before the first one has been counted.
	checks.Store(0)
	limit := func() error {
		if checks.Load() >= 5 {
			return errors.New("too many")
		}
		return nil
	}
	done, err := c.Turn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var queued sync.WaitGroup
	for i := range 50 {
		queued.Add(1)
		arrived := sync.OnceFunc(queued.Done)
		callers.Go(func() { _, _ = ask("ann", fmt.Sprint(i), "1", func() error { defer arrived(); return limit() }) })
	}
	queued.Wait()
	done()
	callers.Wait()
	if right, err := ask("ann", "right", "1", limit); checks.Load() != 5 || !right || err != nil {
		t.Errorf("50 guesses took %d checks; the right secret then gets %v, %v", checks.Load(), right, err)
	}
}
