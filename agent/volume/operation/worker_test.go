package operation_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/disk/space"
	"mezzo/agent/volume"
	"mezzo/agent/volume/operation"
	"mezzo/agent/volume/operation/worker"
	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/testenv"
)

func TestMain(m *testing.M) {
	if operation.Worker.IsThisProcess() {
		os.Exit(worker.Main(os.Stdin, os.Stdout))
	}
	os.Exit(m.Run())
}

type roomyHost struct{ operation.Host }

func (roomyHost) AdmitCopy(ctx context.Context, _ string, _ space.Purpose) (disk.Grant, error) {
	return disk.Grant{Context: ctx, Release: func() {}}, nil
}

func (roomyHost) SweepMoves(time.Time) error { return nil }

const stall = 5 * time.Second

// lister returns a function that has a real worker list a repository on a server.
func lister(t *testing.T, serve http.HandlerFunc) func() volumes.Report {
	operation.SetWorkerLimits(t, stall, time.Second)
	server := httptest.NewServer(serve)
	t.Cleanup(server.Close)
	t.Cleanup(server.CloseClientConnections)
	r := operation.New(operation.Config{Log: slog.New(slog.DiscardHandler), Host: roomyHost{}, Volumes: volume.Open(volume.Config{WorkDir: t.TempDir()})})
	go r.Run(t.Context())
	o := volumes.Order{
		Team: "shop", Step: volumes.Step{List: &volumes.List{In: volumes.Repository{Volume: "db"}}},
		Access: []volumes.Access{{Peer: &volumes.PeerAccess{URL: server.URL + repository.BlobsAt + "/volumes/shop/db"}}},
	}
	n := 0
	return func() (report volumes.Report) {
		n++
		testenv.Until(t, "the step ends", func() bool {
			var err error
			if report, err = r.Put(t.Context(), fmt.Sprint("step", n), o, time.Second); err != nil {
				t.Fatal(err)
			}
			return report.Ended
		})
		return report
	}
}

// holdWorker opens the stderr of this process's worker. Until that is closed, exec.Cmd.Wait blocks, as it does for a process
// that waits for a disk.
func holdWorker() *os.File {
	all, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range all {
		name, _ := os.ReadFile(dir + "/cmdline")
		status, _ := os.ReadFile(dir + "/status")
		if strings.HasPrefix(string(name), operation.Worker.Name) && strings.Contains(string(status), fmt.Sprintf("PPid:\t%d\n", os.Getpid())) {
			f, _ := os.OpenFile(dir+"/fd/2", os.O_WRONLY, 0)
			return f
		}
	}
	return nil
}

// TestStuckWorker has a worker that sends heartbeats but gets nowhere, and that then does not exit.
func TestStuckWorker(t *testing.T) {
	testenv.NeedRoot(t, "opens a file of the worker")
	held := make(chan *os.File, 1)
	first := make(chan struct{}, 1)
	list := lister(t, func(w http.ResponseWriter, r *http.Request) {
		select {
		case first <- struct{}{}:
			held <- holdWorker()
			<-r.Context().Done()
		default:
			http.NotFound(w, r)
		}
	})
	if got := list(); !strings.Contains(got.Error, "no progress") {
		t.Fatalf("got %+v", got)
	}
	if got := list(); !strings.Contains(got.Error, "has not exited") {
		t.Errorf("a step beside the stuck worker: %+v", got)
	}
	if err := (<-held).Close(); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "steps run again", func() bool { return !strings.Contains(list().Error, "has not exited") })
}

// TestSlowWorker gets one answer byte by byte, for longer than a worker may go without progress.
func TestSlowWorker(t *testing.T) {
	testenv.NotShort(t, "takes ten seconds")
	got := lister(t, func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("prefix") {
			http.NotFound(w, r)
			return
		}
		for end := time.Now().Add(2 * stall); r.URL.Query().Get("prefix") == "p" && time.Now().Before(end); {
			fmt.Fprint(w, " ")
			w.(http.Flusher).Flush()
			<-time.After(100 * time.Millisecond) // the passing of time is the condition
		}
		fmt.Fprint(w, "[]")
	})()
	if got.Failure != volumes.Missing {
		t.Errorf("got %+v", got)
	}
}
