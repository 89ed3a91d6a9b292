package health

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestUnkillableCheck checks that a test that ignores its timeout fails the check, that few of them pile up, and that the check passes
// again although they never end.
func TestUnkillableCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dead atomic.Bool
		var stuck atomic.Int32
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		c := &Check{Name: "it", Timeout: 30 * time.Second, Interval: 30 * time.Second, Retry: 30 * time.Second}
		c.Test = func(context.Context) error {
			if dead.Load() {
				stuck.Add(1)
				<-ctx.Done()
			}
			return nil
		}
		dead.Store(true)
		go c.Watch(ctx)
		<-time.After(24 * time.Hour)
		if c.Err() == nil || stuck.Load() > 12 {
			t.Errorf("after a day: %v, with %d tests that hang", c.Err(), stuck.Load())
		}
		dead.Store(false)
		<-time.After(25 * time.Hour)
		if c.Err() != nil {
			t.Errorf("after the repair: %v", c.Err())
		}
	})
}

// TestFreshResult checks that Fresh does not trust a test that began earlier, and that many callers share one.
func TestFreshResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var tests atomic.Int32
		c := &Check{Timeout: time.Minute, Retry: time.Hour, Test: func(context.Context) error {
			n := tests.Add(1)
			<-time.After(time.Second)
			if n > 1 {
				return errors.New("broken")
			}
			return nil
		}}
		go c.Watch(ctx)
		c.Request()
		synctest.Wait()
		for range 100 {
			go c.Fresh(ctx)
		}
		c.Fresh(ctx)
		if <-time.After(time.Minute); c.Err() == nil || tests.Load() != 2 {
			t.Errorf("got %v after %d tests", c.Err(), tests.Load())
		}
	})
}

// TestFreshFailure checks that a caller of Fresh does not wait for a second test if the one under way hangs.
func TestFreshFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		c := &Check{Timeout: time.Minute, Retry: time.Hour, Test: func(ctx context.Context) error {
			<-ctx.Done()
			return nil
		}}
		go c.Watch(ctx)
		c.Request()
		synctest.Wait()
		start := time.Now()
		if c.Fresh(ctx); c.Err() == nil || time.Since(start) > c.Timeout {
			t.Errorf("got %v after %v", c.Err(), time.Since(start))
		}
	})
}

func TestRunProgram(t *testing.T) {
	path := filepath.Join(t.TempDir(), "check")
	if err := RunProgram(t.Context(), path); err == nil {
		t.Error("a missing program passes")
	}
	for script, want := range map[string]string{
		"echo fine": "", "sleep 600 &": "", "echo no; echo GPU >&2; exit 3": "fails (exit status 3): no GPU",
		"yes | head -c 10000000; exit 1": "y y y", "sleep 600 >/dev/null 2>&1 & sleep 600": "deadline exceeded",
	} {
		if err := os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
		timeout := time.Minute
		if want == "deadline exceeded" {
			timeout = 200 * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		err := RunProgram(ctx, path)
		cancel()
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || len(err.Error()) > 500) {
			t.Errorf("%s: got %.600v, want %q", script, err, want)
		}
	}
}

// TestBusyMachine checks that a slow test fails only if the machine has done no such work meanwhile.
func TestBusyMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var successes atomic.Uint64
		c := &Check{Timeout: time.Minute, Retry: time.Hour, Successes: successes.Load, Test: func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}}
		go c.Watch(t.Context())
		time.AfterFunc(time.Second, func() { successes.Add(1) })
		if c.Fresh(t.Context()); c.Err() != nil {
			t.Errorf("beside a success: %v", c.Err())
		}
		if c.Fresh(t.Context()); c.Err() == nil {
			t.Error("the check passes without any success")
		}
	})
}
