package workloads

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"mezzo/internal/pause"
	"mezzo/test/harness/netns"
)

// The steps of a program's work, in their order.
const (
	StepBegin = "begin" // the driver runs, and has no work yet
	StepTask  = "task"  // a task runs
	StepEnd   = "end"   // the driver has printed the result, which is N
)

// Gate is an HTTP server that no fault cuts off. GET /TEAM/STEP/N reports a step, and returns N.
// GET /files/NAME returns a file.
type Gate struct {
	URL string

	mu    sync.Mutex
	steps map[string]*step // by "TEAM/STEP"
}

// step is one step of one team's program.
type step struct {
	open    chan struct{} // requests wait until it is closed; nil: they don't
	delay   time.Duration // how long each request then takes
	waiting int           // the requests that have no answer yet
	quorum  int           // open is closed when this many requests have come; 0: never
	seen    []string      // the N of each request so far
}

// StartGate starts a gate that serves the files of a directory, until the test ends.
func StartGate(t *testing.T, n *netns.Network, files string) *Gate {
	g := &Gate{steps: map[string]*step{}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{team}/{step}/{n}", g.pass)
	mux.HandleFunc("GET /files/{name}", func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, filepath.Join(files, r.PathValue("name")))
	})
	server := &httptest.Server{Listener: n.Client.Listen(netns.ObserverIP + ":0"), Config: &http.Server{Handler: mux}}
	server.Start()
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	g.URL = server.URL
	return g
}

// change calls f with a step, under the lock.
func (g *Gate) change(team, name string, f func(*step)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	key := team + "/" + name
	if g.steps[key] == nil {
		g.steps[key] = &step{}
	}
	f(g.steps[key])
}

func (g *Gate) pass(w http.ResponseWriter, r *http.Request) {
	team, name := r.PathValue("team"), r.PathValue("step")
	var rules step
	g.change(team, name, func(s *step) {
		s.waiting++
		if s.seen = append(s.seen, r.PathValue("n")); len(s.seen) == s.quorum {
			close(s.open)
		}
		rules = *s
	})
	defer g.change(team, name, func(s *step) { s.waiting-- })
	if rules.open != nil {
		select {
		case <-rules.open:
		case <-r.Context().Done():
		}
	}
	if pause.For(r.Context(), rules.delay) == nil {
		fmt.Fprint(w, r.PathValue("n"))
	}
}

// Hold makes the requests of a step wait until the returned function is called.
func (g *Gate) Hold(team, name string) (release func()) {
	open := make(chan struct{})
	g.change(team, name, func(s *step) { s.open = open })
	return func() { close(open) }
}

// Gather makes the tasks of a team wait until this many have come.
func (g *Gate) Gather(team string, tasks int) {
	g.change(team, StepTask, func(s *step) { s.open, s.quorum = make(chan struct{}), tasks })
}

// Seen returns the N of each request for a step so far.
func (g *Gate) Seen(team, name string) (numbers []string) {
	g.change(team, name, func(s *step) { numbers = slices.Clone(s.seen) })
	return numbers
}

// Slow makes each task of a team take some time.
func (g *Gate) Slow(team string, delay time.Duration) {
	g.change(team, StepTask, func(s *step) { s.delay = delay })
}

// Waiting returns how many requests of a step have no answer yet.
func (g *Gate) Waiting(team, name string) (n int) {
	g.change(team, name, func(s *step) { n = s.waiting })
	return n
}
