package httpapi

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/sandbox/follow"
	"mezzo/agent/sandbox/tasklog"
	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/web"
	"mezzo/internal/tenantfs/files"
)

// writeOutput creates the file stdout of the running task of newClosedServer, and returns the sandbox.
func writeOutput(t *testing.T, s *Server, output string) string {
	t.Helper()
	snap, _ := s.Snapshot(t.Context()) // newClosedServer has checked it
	sandbox := snap.Frameworks[0].Tasks[len(snap.Frameworks[0].Tasks)-1].Run.Path(s.WorkDir)
	if err := os.WriteFile(filepath.Join(sandbox, "stdout"), []byte(output), 0o600); err != nil {
		t.Fatal(err)
	}
	return sandbox
}

func getLog(ctx context.Context, s *Server, query string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/task/log?framework=f1&task=run&tail=all&"+query, nil)
	r.Header.Set("Authorization", "Bearer p")
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

// TestFormsOfLog reads one log in each form of docs/reference/api.md.
func TestFormsOfLog(t *testing.T) {
	s, _ := newClosedServer(t)
	output := strings.Repeat("€{\"end\":true}\n", 20_000) + "\xff"
	writeOutput(t, s, output)
	for query, want := range map[string]string{
		"": "|" + strings.ToValidUTF8(output, "\ufffd") + "|", "bytes=1": output + "||", "raw=1": "||" + output, "raw=1&bytes=1": "||" + output,
	} {
		body := bufio.NewReader(getLog(t.Context(), s, query).Body)
		var data, text, raw strings.Builder
		for ended := false; !ended; {
			var e web.LogEvent
			if line, _ := body.ReadBytes('\n'); json.Unmarshal(line, &e) != nil {
				t.Fatalf("%q: %.100q is no event", query, line)
			}
			if _, err := io.CopyN(&raw, body, int64(e.Length)); err != nil {
				t.Fatal(query, err)
			}
			data.Write(e.Data)
			text.WriteString(e.Text)
			ended = e.End
		}
		if got := data.String() + "|" + text.String() + "|" + raw.String(); got != want {
			t.Errorf("%q: got %d bytes in data, %d in text, and %d after the events", query, data.Len(), text.Len(), raw.Len())
		}
	}
}

// TestTextOfEndedTask checks that no event cuts a character in two, and that the beginning of a last character is not held back.
func TestTextOfEndedTask(t *testing.T) {
	s, _ := newClosedServer(t)
	whole := strings.Repeat("€", 50_000)
	output, err := tasklog.Open(files.Place{Root: writeOutput(t, s, whole+"\xe2")},
		tasklog.Options{Streams: []string{"stdout"}, Lines: tasklog.All, Bytes: tasklog.All})
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	var text string
	_, err = (&taskLog{output: output}).drain(tasklog.All, true /* ended */, func(e web.LogEvent) error {
		text += strings.ToValidUTF8(e.Text, "?")
		return nil
	})
	if err != nil || text != whole+"?" {
		t.Errorf("got %d bytes with %d broken characters, and %v", len(text), strings.Count(text, "?"), err)
	}
}

// TestEndWakesFollower checks that a followed log ends with its task, while the clock stands still.
func TestEndWakesFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, container := newClosedServer(t)
		var ended atomic.Bool
		viewOf := s.ViewOf
		s.ViewOf = func(ctx context.Context, id ids.ContainerID) (*core.View, error) {
			if ended.Load() {
				return &core.View{}, nil
			}
			return viewOf(ctx, id)
		}
		body := make(chan string, 1)
		go func() { body <- getLog(t.Context(), s, "follow=1").Body.String() }()
		<-time.After(follow.Interval + time.Millisecond)
		ended.Store(true)
		s.Followers.Ended(container)
		synctest.Wait()
		if len(body) == 0 {
			t.Fatal("the log goes on")
		}
		if got, want := <-body, `{"cursor":"~","live":true}`+"\n{}\n"+`{"cursor":"~","end":true}`+"\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
