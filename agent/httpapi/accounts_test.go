package httpapi

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/core"
	"mezzo/agent/qos/disk"
	"mezzo/api/limits/intake/intaketest"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/backup"
	"mezzo/internal/testenv"
)

// newClosedServer returns a test server that needs logins. A token is the name of a login, "framework:NAME" or
// "container:ID". Logins of the first kind are admins, so that each can use the server's one task.
func newClosedServer(t *testing.T) (s *Server, running ids.ContainerID) {
	t.Helper()
	s = newTestServer(t)
	s.WorkDir = t.TempDir()
	s.containers.workDir = s.WorkDir
	quiet := slog.New(slog.DiscardHandler)
	var err error
	s.Guard, err = guard.New(guard.Config{Login: guard.Logins{Read: true, Write: true, Executors: true}}, guard.Deps{
		Log: quiet, Audit: quiet, Token: func(text string) (access.Caller, error) {
			if id, ok := strings.CutPrefix(text, "container:"); ok {
				return access.Caller{Container: &access.Container{ID: ids.ContainerID(id)}}, nil
			}
			if name, ok := strings.CutPrefix(text, "framework:"); ok {
				return access.Caller{Principal: name, Level: access.Framework}, nil
			}
			return access.Caller{Principal: text, Level: access.Admin}, nil
		},
	})
	snap, snapErr := s.Snapshot(t.Context())
	if err != nil || snapErr != nil {
		t.Fatal(err, snapErr)
	}
	s.accounts = newAccounts(false)
	s.containers.accounts = s.accounts
	task := snap.Frameworks[0].Tasks[len(snap.Frameworks[0].Tasks)-1]
	if err := os.MkdirAll(task.Run.Path(s.WorkDir), 0o755); err != nil {
		t.Fatal(err)
	}
	s.ViewOf = func(context.Context, ids.ContainerID) (*core.View, error) {
		return &core.View{Frameworks: []core.Framework{{Info: snap.Frameworks[0].Info, Tasks: []core.Task{task}}}}, nil
	}
	return s, task.Container
}

// serveAs answers a GET, or a POST if there is a body, and returns the status.
func serveAs(ctx context.Context, s *Server, token, target string, body io.Reader) int {
	r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, target, body), httptest.NewRecorder()
	if body != nil {
		r.Method = http.MethodPost
	}
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", "application/json")
	s.ServeHTTP(w, r)
	return w.Code
}

// stalled is the rest of a body that never arrives.
type stalled struct{ context.Context }

func (s stalled) Read([]byte) (int, error) {
	<-s.Done()
	return 0, s.Err()
}

// TestRequestsAreShared lets the principal p keep open all the requests of a kind that it can, partly with the token of its
// container. It must then be refused, but not another login, and not after its requests have ended.
func TestRequestsAreShared(t *testing.T) {
	defer func(n int64) { callMemoryLimit.Each = n }(callMemoryLimit.Each)
	callMemoryLimit.Each = 1 << 20
	large := `{"type": "GET_VERSION"}` + strings.Repeat(" ", 128<<10)
	for _, row := range []struct {
		name, target, body string
		most               int64
	}{
		{"logs", "/task/log?framework=f1&task=run", "", logLimit.Each},
		{"requests", "/api/v1", `{"type": "GET_VERSION"}`, requestLimit.Each},
		{"memory", "/api/v1", large, 8},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, container := newClosedServer(t)
			ctx, leave := context.WithCancel(t.Context())
			for i := range row.most {
				if row.body == "" {
					go serveAs(ctx, s, "p", row.target+"&follow=1", nil)
				} else {
					go serveAs(ctx, s, []string{"p", "container:" + string(container)}[i%2], row.target,
						io.MultiReader(strings.NewReader(row.body), stalled{ctx}))
				}
				synctest.Wait()
			}
			want := func(login string, status int) {
				var body io.Reader
				if row.body != "" {
					body = strings.NewReader(row.body + strings.Repeat(" ", 128<<10))
				}
				if got := serveAs(t.Context(), s, login, row.target, body); got != status {
					t.Errorf("%s: %s gets the status %d, want %d", row.name, login, got, status)
				}
			}
			want("p", http.StatusTooManyRequests)
			want("other", http.StatusOK)
			leave()
			synctest.Wait()
			want("p", http.StatusOK)
		})
	}
}

// TestFollowersLeaveInotify checks that the followers of output don't take the inotify instances of the machine's root.
func TestFollowersLeaveInotify(t *testing.T) {
	s, container := newClosedServer(t)
	ctx, leave := context.WithCancel(t.Context())
	var followers sync.WaitGroup
	defer followers.Wait()
	defer leave()
	const n = 40
	call := fmt.Sprintf(`{"type": "ATTACH_CONTAINER_OUTPUT", "attach_container_output": {"container_id": {"value": %q}}}`, container)
	snap, _ := s.Snapshot(ctx) // newClosedServer has checked it
	stdout := filepath.Join(snap.Frameworks[0].Tasks[len(snap.Frameworks[0].Tasks)-1].Run.Path(s.WorkDir), "stdout")
	if err := os.WriteFile(stdout, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for range n {
		followers.Go(func() { serveAs(ctx, s, "p", "/api/v1", strings.NewReader(call)) })
	}
	open := func(name string) (count int) {
		fds, _ := filepath.Glob("/proc/self/fd/*")
		for _, fd := range fds {
			if to, _ := os.Readlink(fd); to == name {
				count++
			}
		}
		return count
	}
	testenv.Until(t, "all followers have opened the output", func() bool { return open(stdout) >= n })
	if got := open("anon_inode:inotify"); got > 1 {
		t.Errorf("%d followers of one login have %d inotify instances", n, got)
	}
}

// TestImportsAreShared lets one login import volumes of 4 MiB until it is refused. Another must still import one.
func TestImportsAreShared(t *testing.T) {
	s, _ := newClosedServer(t)
	s.WorkDir = testenv.SmallDisk(t, 128)
	s.Disk = disk.New(disk.Config{
		Log: slog.New(slog.DiscardHandler), WorkDir: s.WorkDir, Interval: time.Second, Enforce: true, Share: true, Headroom: 0.1,
	})
	var running sync.WaitGroup
	running.Go(func() { s.Disk.Run(t.Context()) })
	t.Cleanup(running.Wait)
	var archive bytes.Buffer
	compressed := gzip.NewWriter(&archive)
	files := tar.NewWriter(compressed)
	err := files.WriteHeader(&tar.Header{Name: "data", Size: 4 << 20, Mode: 0o600})
	_, writeErr := files.Write(bytes.Repeat([]byte("x"), 4<<20))
	if err := errors.Join(err, writeErr, files.Close(), compressed.Close()); err != nil {
		t.Fatal(err)
	}
	importAll := func(login string) (n int) {
		for ; ; n++ {
			target := fmt.Sprintf("%s?name=v%d&role=%s&principal=%[3]s", backup.VolumePath, n, login)
			r, w := httptest.NewRequest(http.MethodPut, target, bytes.NewReader(archive.Bytes())), httptest.NewRecorder()
			r.Header.Set("Authorization", "Bearer framework:"+login)
			if s.ServeHTTP(w, r); w.Code != http.StatusOK {
				t.Log(w.Body)
				return n
			}
		}
	}
	if first, second := importAll("greedy"), importAll("second"); first < 15 || second < 1 {
		t.Errorf("the logins have imported %d and %d volumes", first, second)
	}
}

// TestInputCountsAsCallMemory checks that the records of input streams are charged like other large calls.
func TestInputCountsAsCallMemory(t *testing.T) {
	defer func(n int64) { callMemoryLimit.Each = n }(callMemoryLimit.Each)
	callMemoryLimit.Each = 4 << 20
	synctest.Test(t, func(t *testing.T) {
		s, _ := newClosedServer(t)
		ctx, leave := context.WithCancel(t.Context())
		var refused atomic.Int32
		for range 10 {
			body := io.MultiReader(strings.NewReader("1000000\n"+strings.Repeat("x", 900_000)), stalled{ctx})
			r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, "/api/v1", body), httptest.NewRecorder()
			r.Header = http.Header{"Authorization": {"Bearer p"}, "Content-Type": {recordioType}, messageContentType: {"application/json"}}
			go func() {
				if s.ServeHTTP(w, r); w.Code == http.StatusTooManyRequests {
					refused.Add(1)
				}
			}()
			synctest.Wait()
		}
		if n := refused.Load(); n < 6 || n == 10 {
			t.Errorf("%d of 10 streams were refused", n)
		}
		leave()
		synctest.Wait()
		if n := s.accounts.callMemory.All(); n != 0 {
			t.Errorf("%d bytes are still charged", n)
		}
	})
}

// TestStalledRequests checks on every path that an account's limits bound the memory of its stalled requests.
func TestStalledRequests(t *testing.T) {
	defer func(memory, unsent int64) { callMemoryLimit.Each, unsentLimit.Each = memory, unsent }(callMemoryLimit.Each, unsentLimit.Each)
	callMemoryLimit.Each, unsentLimit.Each = 4<<20, 2<<20
	s, _ := newClosedServer(t)
	s.Log = slog.New(slog.DiscardHandler)
	noise := make([]byte, 300<<10)
	_, _ = rand.Read(noise)
	s.Flags = map[string]string{"large": hex.EncodeToString(noise)}
	intaketest.CheckRoutes(t, s, "Bearer p")
	if n := s.accounts.unsent.All() + s.accounts.requests.All(); n != 0 {
		t.Errorf("%d are still charged", n)
	}
}

// TestDecodedCallsCount checks that a short call with many elements counts as many requests, and is no record of input.
func TestDecodedCallsCount(t *testing.T) {
	defer func(n int64) { requestLimit.Each = n }(requestLimit.Each)
	requestLimit.Each = 20
	s, _ := newClosedServer(t)
	call := &agent.Call{Type: agent.Call_GET_VERSION.Enum(), LaunchContainer: &agent.Call_LaunchContainer{
		ContainerId: ids.ContainerID("c").Proto(), Command: &v1.CommandInfo{Arguments: make([]string, 15_000)},
	}}
	body, err := proto.Marshal(call)
	if err != nil {
		t.Fatal(err)
	}
	r, w := httptest.NewRequest(http.MethodPost, "/api/v1", bytes.NewReader(body)), httptest.NewRecorder()
	r.Header = http.Header{"Authorization": {"Bearer p"}, "Content-Type": {"application/x-protobuf"}}
	if s.ServeHTTP(w, r); w.Code != http.StatusTooManyRequests {
		t.Errorf("the call got %d", w.Code)
	}
	r, w = httptest.NewRequest(http.MethodPost, "/api/v1", strings.NewReader(fmt.Sprintf("%d\n%s", len(body), body))), httptest.NewRecorder()
	r.Header = http.Header{"Authorization": {"Bearer p"}, "Content-Type": {recordioType}, messageContentType: {"application/x-protobuf"}}
	if s.ServeHTTP(w, r); !strings.Contains(w.Body.String(), "too many elements") {
		t.Errorf("the record got %d: %s", w.Code, w.Body)
	}
}

// TestReadsTakeTurns checks that an account computes few answers at a time, and that another account does not wait for them.
func TestReadsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newClosedServer(t)
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		var begun atomic.Int32
		s.Snapshot = func(ctx context.Context) (*Snapshot, error) {
			begun.Add(1)
			<-ctx.Done()
			return nil, ctx.Err()
		}
		for range 10 {
			go serveAs(ctx, s, "p", "/state", nil)
			go serveAs(ctx, s, "p", "/metrics", nil)
			go serveAs(ctx, s, "p", "/api/v1", strings.NewReader(`{"type": "GET_STATE"}`))
		}
		go serveAs(ctx, s, "q", "/state", nil)
		synctest.Wait()
		if n := begun.Load(); n != maxReads+1 {
			t.Errorf("%d reads have begun", n)
		}
	})
}

// launchingCore answers no call before launched is closed, like a core whose container is still being launched.
type launchingCore struct {
	launched chan struct{}
	calls    atomic.Int64
}

func (c *launchingCore) Call(ctx context.Context, _ func(core.CallID) core.Event) (core.Answer, error) {
	c.calls.Add(1)
	select {
	case <-c.launched:
		return core.Answer{}, nil
	case <-ctx.Done():
		return core.Answer{}, ctx.Err()
	}
}

// TestAbandonedKillsCount checks that a caller can't pile up signals for a container by hanging up after each call.
func TestAbandonedKillsCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, container := newClosedServer(t)
		c := &launchingCore{launched: make(chan struct{})}
		defer close(c.launched)
		s.containers.core = c
		call := fmt.Sprintf(`{"type": "KILL_CONTAINER", "kill_container": {"container_id": {"value": "n", "parent": {"value": %q}}}}`, container)
		for range requestLimit.Each + 100 {
			ctx, hangUp := context.WithCancel(t.Context())
			go serveAs(ctx, s, "p", "/api/v1", strings.NewReader(call))
			synctest.Wait()
			hangUp()
			synctest.Wait()
		}
		if got := c.calls.Load(); got != requestLimit.Each {
			t.Errorf("the core keeps %d signals, want %d", got, requestLimit.Each)
		}
	})
}
