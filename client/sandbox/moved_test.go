package sandbox

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// movedAgent is a transport to an agent that serves files at the address "new". The address "silent"
// never answers, and any other fails.
type movedAgent struct{}

func (movedAgent) RoundTrip(r *http.Request) (*http.Response, error) {
	switch r.URL.Host {
	case "new":
		w := httptest.NewRecorder()
		if strings.Contains(r.URL.RawQuery, ".") { // a rotated file
			w.WriteHeader(http.StatusNotFound)
		}
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader("last words"))
		return w.Result(), nil
	case "silent":
		<-r.Context().Done()
	}
	return nil, io.EOF
}

// TestOutputOfMovedAgent checks that the output of a task that ends just after its agent has moved is
// copied within the time that `mezzo run` allows.
func TestOutputOfMovedAgent(t *testing.T) {
	for _, old := range []string{"silent", "closed"} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			s := &Sandbox{HTTP: &http.Client{Transport: movedAgent{}}, Agent: old}
			s.AfterPoll = func(context.Context, error) { s.Agent = "new" }
			ended := make(chan struct{})
			close(ended)
			var stdout strings.Builder
			if err := s.Output(&stdout, io.Discard).Follow(ctx, ended); err != nil || stdout.String() != "last words" {
				t.Errorf("from a %s address: got %q, %v", old, stdout.String(), err)
			}
		})
	}
}
