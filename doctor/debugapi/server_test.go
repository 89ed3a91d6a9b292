package debugapi

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"mezzo/doctor"
	"mezzo/doctor/examine"
)

func TestRequests(t *testing.T) {
	tail := &Tail{}
	fmt.Fprintln(tail, "a line")
	s := New(examine.Settings{Role: doctor.Agent}, tail)
	for _, c := range []struct {
		method, path, body string
		status             int
		want               string
	}{
		{"GET", "/debug", "", 200, "/debug/pprof/heap\n"},
		{"GET", "/slave(1)/debug/log", "", 200, "a line\n"},
		{"GET", "/debug/pprof/goroutine?debug=1", "", 200, "TestRequests"},
		{"GET", "/debug/pprof/goroutine?debug=2", "", 400, "secrets"},
		{"GET", "/debug/pprof/cmdline", "", 404, "no endpoint"},
		{"GET", "/debug/pprof/profile?seconds=121", "", 400, "1 to 120"},
		{"GET", "/debug/pprof/profile?seconds=-1", "", 400, "1 to 120"},
		{"GET", "/debug/probe", "", 405, "POST"},
		{"POST", "/debug/probe", `[` + strings.Repeat(`"",`, doctor.MaxTargets) + `""]`, 400, "at most 64"},
		{"POST", "/debug/probe", `["` + strings.Repeat("x", maxBodyBytes) + `"]`, 400, "too large"},
		{"POST", "/debug/probe", `["` + strings.Repeat("x", 2000) + `"]`, 400, "too long"},
		{"POST", "/debug/tunnel", `{"first": true, "self": "10.0.0.1", "send_to": ["::1"]}`, 400, "IPv4"},
		{"POST", "/debug/tunnel", `{"number": 7, "self": "10.0.0.1"}`, 400, "has ended"},
	} {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest(c.method, c.path, strings.NewReader(c.body)))
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s %s: %d %.200q", c.method, c.path, w.Code, w.Body)
		}
	}
}

// TestCPUProfile checks that there is one at a time, and that it ends with its caller.
func TestCPUProfile(t *testing.T) {
	s := New(examine.Settings{}, &Tail{})
	ended := make(chan struct{}, 3)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.ServeHTTP(w, r)
		ended <- struct{}{}
	}))
	defer server.Close()
	get := func(ctx context.Context, seconds, status int) io.Reader {
		r, _ := http.NewRequestWithContext(ctx, "GET", fmt.Sprint(server.URL, "/debug/pprof/profile?seconds=", seconds), nil)
		resp, err := server.Client().Do(r)
		if err != nil || resp.StatusCode != status {
			t.Fatalf("%v, %v; want %d", resp, err, status)
		}
		return resp.Body
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	get(ctx, maxSeconds, http.StatusOK)
	get(ctx, 1, http.StatusConflict)
	cancel()
	<-ended
	<-ended
	profile, err := gzip.NewReader(get(t.Context(), 1, http.StatusOK))
	if err != nil {
		t.Fatal(err)
	}
	if data, err := io.ReadAll(profile); err != nil || !bytes.Contains(data, []byte("nanoseconds")) {
		t.Errorf("%q, %v", data, err)
	}
}

func TestTailKeepsTheLastRecords(t *testing.T) {
	var tail Tail
	var all bytes.Buffer
	for i := range 100_000 {
		fmt.Fprintln(io.MultiWriter(&tail, &all), "record", i)
	}
	fmt.Fprintln(&tail, strings.Repeat("x", tailBytes))
	got := tail.Bytes()
	if !bytes.HasSuffix(all.Bytes(), got) || !bytes.HasPrefix(got, []byte("record ")) || len(got) < tailBytes-20 || len(got) > 2*tailBytes {
		t.Errorf("%d bytes: %.30q", len(got), got)
	}
}
