package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/coder/websocket"

	"mezzo/agent/core"
	"mezzo/agent/sandbox/tasklog"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/tenantfs/files"
	"mezzo/internal/testenv"
)

// TestQuietFollowersHaveNoBuffers counts what followers allocate and keep once they have sent all output.
func TestQuietFollowersHaveNoBuffers(t *testing.T) {
	const followers = 100
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/stdout", make([]byte, 32<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	streams, before := map[*tasklog.Log]*outputStream{}, testenv.LiveBytes()
	for range followers {
		out, err := openOutput(&httptest.ResponseRecorder{}, httptest.NewRequest(http.MethodPost, "/", nil)) // it keeps no body
		if err != nil {
			t.Fatal(err)
		}
		x, err := tasklog.Open(files.Place{Root: dir}, tasklog.Options{Streams: []string{"stdout"}, Lines: tasklog.All, Bytes: tasklog.All})
		if err != nil {
			t.Fatal(err)
		}
		defer x.Close()
		streams[x] = out
	}
	poll := func() {
		for x, out := range streams {
			if err := sendRemaining(x, out); err != nil || x.Backlog() != 0 {
				t.Fatal(x.Backlog(), err)
			}
		}
	}
	poll()
	kept, allocated := (testenv.LiveBytes()-before)/followers, testenv.AllocatedBy(poll)/followers
	if kept > 8<<10 || allocated > 8<<10 {
		t.Errorf("a follower keeps %d KiB, and allocates %d KiB in each poll", kept>>10, allocated>>10)
	}
	runtime.KeepAlive(streams)
}

// TestUnreadSocketsAreCharged writes to WebSockets whose clients read nothing.
func TestUnreadSocketsAreCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unsent, message := newAccounts(false).unsent, make([]byte, 1<<20)
		isRefused := func(account string) bool {
			browser, conn := net.Pipe()
			r := httptest.NewRequestWithContext(WithAccount(t.Context(), account), http.MethodGet, "/", nil)
			r.Header = upgradeHeader
			client := acceptSocket(pipeWriter{httptest.NewRecorder(), conn}, r, unsent)
			t.Cleanup(func() { _, _ = browser.Close(), client.conn.CloseNow() })
			result := make(chan error, 1)
			go func() { result <- client.write(websocket.MessageBinary, message) }()
			synctest.Wait()
			return len(result) > 0 && errors.Is(<-result, errs.Exhausted)
		}
		held := 0
		for held < 100 && !isRefused("greedy") {
			held++
		}
		if held != 32 || isRefused("modest") {
			t.Errorf("one account holds %d MiB; want 32, and room for another account", held)
		}
	})
}

// TestFollowersKeepNoSnapshot checks that the follower of a nested container does not keep the list of all the others in memory.
func TestFollowersKeepNoSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, container := newClosedServer(t)
		first, _ := s.Snapshot(t.Context()) // newClosedServer has checked it
		id := &v1.ContainerID{Value: new("n"), Parent: container.Proto()}
		s.containers.snapshot = func(context.Context) (*Snapshot, error) { // like the core, it returns a new list each time
			view := *first.View
			view.Nested = make([]core.Nested, 1536)
			view.Nested[0] = core.Nested{ID: id, Container: "n", Outermost: container, Dir: "n", PID: 7}
			return &Snapshot{View: &view}, nil
		}
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		call := fmt.Sprintf(`{"type": "ATTACH_CONTAINER_OUTPUT",
			"attach_container_output": {"container_id": {"value": "n", "parent": {"value": %q}}}}`, container)
		const n = 200
		before := testenv.LiveBytes()
		for range n {
			go serveAs(ctx, s, "p", "/api/v1", strings.NewReader(call))
		}
		synctest.Wait()
		if open := s.accounts.requests.All(); open < n {
			t.Fatalf("only %d followers are open", open)
		}
		if each := (testenv.LiveBytes() - before) / n; each > 32<<10 {
			t.Errorf("each follower keeps %d bytes", each)
		}
		if open := s.accounts.logs.All(); open != n { // each can hold many files of the task
			t.Errorf("%d of %d followers count as open logs", open, n)
		}
	})
}
