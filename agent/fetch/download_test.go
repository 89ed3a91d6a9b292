package fetch

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/pause"
)

func jobFor(t *testing.T, url string, cache bool) Job {
	uris := []*v1.CommandInfo_URI{{Value: &url, Cache: &cache}}
	return Job{Sandbox: t.TempDir(), UID: uint32(os.Getuid()), GID: uint32(os.Getgid()), URIs: uris}
}

// TestRetry checks that a download survives an error, a trickle and a reset, and keeps nothing of them.
func TestRetry(t *testing.T) {
	for _, cache := range []bool{false, true} {
		var requests atomic.Int64
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch requests.Add(1) {
			case 1:
				w.WriteHeader(http.StatusServiceUnavailable)
			case 2:
				for pause.For(r.Context(), 100*time.Millisecond) == nil {
					_, _ = io.WriteString(w, "x")
					w.(http.Flusher).Flush()
				}
			case 3:
				_, _ = w.Write(make([]byte, 100_000))
				panic(http.ErrAbortHandler)
			default:
				_, _ = io.WriteString(w, "good")
			}
		}))
		defer s.Close()
		f := newFetcher(t, Config{StallTimeout: 2 * time.Second, CacheDir: t.TempDir() + "/cache"})
		j := jobFor(t, s.URL+"/file", cache)
		if err := f.Fetch(t.Context(), j); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(j.Sandbox + "/file"); string(got) != "good" || f.Stats().CacheUsed > 4 {
			t.Errorf("cache %v: got %.20q, %v, with %d bytes in the cache", cache, got, err, f.Stats().CacheUsed)
		}
	}
}

// TestRetryAfter checks that a download waits as the server asks, reports why, and can be cancelled then.
func TestRetryAfter(t *testing.T) {
	var requests atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Retry-After", "60")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	defer s.Close()
	f := newFetcher(t, Config{})
	f.progressInterval = 10 * time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	j := jobFor(t, s.URL+"/file", false)
	message := ""
	j.Progress = func(text string) { message = text }
	j.Stalled = func() {
		if strings.HasSuffix(message, "429 Too Many Requests; retrying") {
			cancel()
		}
	}
	if err := f.Fetch(ctx, j); !errors.Is(err, context.Canceled) || requests.Load() != 1 {
		t.Errorf("got %v after %d requests and the message %q", err, requests.Load(), message)
	}
}
