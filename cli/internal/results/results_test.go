package results

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/api/mezzo/web"
	"mezzo/cli/internal/cmdutil"
	"mezzo/client"
)

// TestDownloadAfterBrokenConnection checks that Download asks again, even if it has begun to unpack.
func TestDownloadAfterBrokenConnection(t *testing.T) {
	for sent, wantCalls := range map[string]int{"": 1, "the first half": 2} {
		var broken atomic.Bool
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { // both the leader and the agent
			switch {
			case r.URL.Path == "/views/agents":
				agent := views.Agent{ID: "a", Host: "h", Address: r.Host, State: views.AgentActive}
				_ = json.NewEncoder(w).Encode(views.List[views.Agent]{Items: []views.Agent{agent}})
			case !strings.HasSuffix(r.URL.Path, web.ResultsPath):
			case r.URL.RawQuery == "": // source.isAlive
				w.WriteHeader(http.StatusBadRequest)
			case broken.Swap(true):
				_, _ = io.WriteString(w, "all")
			default:
				if sent != "" {
					_, _ = io.WriteString(w, sent)
					_ = http.NewResponseController(w).Flush()
				}
				panic(http.ErrAbortHandler)
			}
		}))
		t.Cleanup(s.Close)
		masters := cmdutil.KnownMasters(func() []string { return []string{s.Listener.Addr().String()} })
		op := &cmdutil.Operator{
			Client:        client.New(client.Config{Masters: masters, HTTP: s.Client(), LeaderTimeout: time.Minute}),
			LeaderTimeout: time.Minute, Progress: t.Logf,
		}
		calls := 0
		err := Download(t.Context(), op, &services.OneOff{ID: "j", AgentID: "a"}, "out", Links{}, func(archive io.Reader) error {
			calls++
			_, err := io.ReadAll(archive)
			return err
		})
		if calls != wantCalls || err != nil {
			t.Errorf("the connection breaks after %q: got %d calls of unpack, and the error %v", sent, calls, err)
		}
	}
}
