package liveness

// These tests run on synctest's fake clock.

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// TestFirst checks what dead, slow and failing servers cost.
func TestFirst(t *testing.T) {
	ask := func(ctx context.Context, addr string) (string, error) {
		if addr == "fails" {
			return "", io.EOF
		}
		return addr, pause.For(ctx, map[string]time.Duration{"dead": time.Hour, "slow": time.Minute}[addr])
	}
	for _, tc := range []struct {
		addrs []string
		want  string
		after time.Duration
	}{
		{[]string{"dead", "good"}, "good", HeadStart},
		{[]string{"fails", "good"}, "good", 0},
		{[]string{"slow", "fails", "dead"}, "slow", time.Minute},
		{[]string{"fails", "fails"}, "", 0},
		{nil, "", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			got, err := First(t.Context(), tc.addrs, ask)
			if got != tc.want || (err != nil) != (tc.want == "") || time.Since(began) != tc.after {
				t.Errorf("%v: %q, %v after %v", tc.addrs, got, err, time.Since(began))
			}
		})
	}
}

// TestRedial checks that a later attempt overtakes a stuck one, whose connection is not leaked.
func TestRedial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late, latePeer := net.Pipe()
		good, _ := net.Pipe()
		began := time.Now()
		got, err := redial(func(ctx context.Context, _, _ string) (net.Conn, error) {
			if time.Since(began) > 0 {
				return good, nil
			}
			<-ctx.Done()
			return late, nil
		})(t.Context(), "tcp", "a:1")
		if got != good {
			t.Errorf("got %v, %v", got, err)
		}
		_, _ = io.ReadAll(latePeer) // deadlocks unless the connection is closed
	})
}

// TestRetry checks that the waits double, stay within their bounds, and begin again after Reset.
func TestRetry(t *testing.T) {
	r := NewRetry(backoff.Policy{Min: time.Second, Max: time.Minute})
	for range 2 {
		ceiling := time.Second
		for i := range 100 {
			if wait := r.Next(); wait < ceiling/2 || wait > ceiling {
				t.Fatalf("wait %d is %v, want %v to %v", i, wait, ceiling/2, ceiling)
			}
			ceiling = min(2*ceiling, time.Minute)
		}
		r.Reset()
	}
}
