package transfer

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
)

// slowSource takes the same time for each Read.
type slowSource struct {
	ctx   context.Context
	delay time.Duration
}

func (s slowSource) Read(p []byte) (int, error) { return len(p), pause.For(s.ctx, s.delay) }

func TestGuard(t *testing.T) {
	for name, tc := range map[string]struct {
		bytes        int // of each Read
		server, disk time.Duration
		stalls       bool
	}{
		"slow":        {100, time.Second, 0, false},
		"long pauses": {4096, 59 * time.Second, 0, false},
		"slow disk":   {100, time.Second, time.Hour, false},
		"silent":      {4096, 61 * time.Second, 0, true},
		"trickle":     {1, time.Second, 0, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, g := NewGuard(t.Context(), time.Minute)
			defer g.Stop()
			r := g.Reader(slowSource{ctx, tc.server})
			var err error
			for i := 0; i < 1000 && err == nil; i++ {
				<-time.After(tc.disk)
				_, err = r.Read(make([]byte, tc.bytes))
			}
			if errors.As(err, new(*Failure)) != tc.stalls {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}

func TestRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		status := func(code int, after string) *Failure {
			return OfResponse(&http.Response{StatusCode: code, Header: http.Header{"Retry-After": {after}}})
		}
		for name, tc := range map[string]struct {
			failure  *Failure
			attempts int
			wait     time.Duration // each one, in whole seconds
		}{
			"truncated":       {OfError(io.ErrUnexpectedEOF), 6, 0},
			"refused":         {OfError(syscall.ECONNREFUSED), 3, 0},
			"timeout":         {OfError(syscall.ETIMEDOUT), 3, 0},
			"unknown host":    {OfError(&net.DNSError{IsNotFound: true}), 1, 0},
			"bad certificate": {OfError(&tls.CertificateVerificationError{}), 1, 0},
			"not found":       {status(404, "3"), 1, 0},
			"seconds":         {status(429, "3"), 6, 3 * time.Second},
			"date":            {status(503, time.Now().Add(7*time.Second).UTC().Format(http.TimeFormat)), 6, 7 * time.Second},
			"malformed":       {status(502, "-1"), 6, 0},
			"for ever":        {status(429, "99999999999999999999999"), 3, time.Minute},
		} {
			r := NewRetries(backoff.Policy{Min: 1, Max: 1})
			attempts := 1
			for ; tc.failure != nil && attempts < 100; attempts++ {
				wait, ok := r.Next(tc.failure)
				if !ok {
					break
				}
				if wait.Round(time.Second) != tc.wait {
					t.Errorf("%s: waits %v, want %v", name, wait, tc.wait)
				}
			}
			if attempts != tc.attempts {
				t.Errorf("%s: %d attempts, want %d", name, attempts, tc.attempts)
			}
		}
	})
}
