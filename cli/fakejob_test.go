package cli_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"mezzo/api/mezzo/services"
)

// fakeJob is the cluster's side of a watch of a one-off job. Tests of `mezzo run` play it in cluster.play.
type fakeJob struct {
	services.OneOff // its latest state
	c               *cluster
	w               http.ResponseWriter
	r               *http.Request
}

// oneOffs has what the fake cluster knows of its one job.
type oneOffs struct {
	play      func(*fakeJob)                         // runs in the handler of each watch
	onSubmit  func(id string)                        // may be nil
	waiting   atomic.Pointer[[]services.WaitingTask] // what /views lists; may be nil
	submitted atomic.Pointer[services.OneOffSubmission]
	kills     chan services.OneOffKill
	queue     services.Queue
	// afterQueue, unless nil, runs after each answer with the queue, and may change it.
	afterQueue func()
}

// serveOneOffs adds the paths for one-off jobs to mux.
func (c *cluster) serveOneOffs(mux *http.ServeMux) {
	c.kills = make(chan services.OneOffKill, 10)
	mux.HandleFunc("POST "+services.OneOffSubmitPath, func(w http.ResponseWriter, r *http.Request) {
		sub := &services.OneOffSubmission{}
		_ = json.NewDecoder(r.Body).Decode(sub)
		c.submitted.Store(sub)
		if c.onSubmit != nil {
			c.onSubmit(sub.ID)
		}
		_ = json.NewEncoder(w).Encode(services.OneOff{ID: sub.ID, State: services.OneOffWaiting})
	})
	mux.HandleFunc("POST "+services.OneOffKillPath, func(w http.ResponseWriter, r *http.Request) {
		var kill services.OneOffKill
		_ = json.NewDecoder(r.Body).Decode(&kill)
		c.kills <- kill
		_ = json.NewEncoder(w).Encode(services.OneOff{ID: kill.ID})
	})
	mux.HandleFunc("GET "+services.OneOffPath, func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		id := r.URL.Query().Get("id")
		i := slices.IndexFunc(c.queue.Jobs, func(j services.OneOff) bool { return j.ID == id || j.Name == id })
		switch {
		case i >= 0:
			_ = json.NewEncoder(w).Encode(c.queue.Jobs[i])
		case c.play != nil:
			_ = json.NewEncoder(w).Encode(services.OneOff{ID: id, State: services.OneOffWaiting})
		default:
			http.NotFound(w, r)
		}
	})
	mux.HandleFunc("GET "+services.OneOffQueuePath, func(w http.ResponseWriter, _ *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		_ = json.NewEncoder(w).Encode(c.queue)
		if c.afterQueue != nil {
			c.afterQueue()
		}
	})
	mux.HandleFunc("GET "+services.OneOffEndsPath, func(w http.ResponseWriter, _ *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		var ends services.ArrayEnds
		for _, job := range c.queue.Jobs {
			if _, index, isElement := services.SplitElementID(job.ID); !isElement {
				ends.Whole = job
			} else if !job.Ended.IsZero() {
				ends.Ends = append(ends.Ends, services.ElementEnds{Indexes: services.IndexesOf(index), State: job.State, AgentID: job.AgentID})
			}
		}
		_ = json.NewEncoder(w).Encode(ends)
	})
	mux.HandleFunc("GET "+services.OneOffWatchPath, func(w http.ResponseWriter, r *http.Request) {
		j := &fakeJob{OneOff: services.OneOff{ID: r.URL.Query().Get("id"), FrameworkID: "fw"}, c: c, w: w, r: r}
		c.play(j)
		<-r.Context().Done()
	})
}

// send reports a state. change, if not nil, edits the job first.
func (j *fakeJob) send(state string, change func(*services.OneOff)) {
	j.State, j.Message = state, ""
	switch state {
	case "running":
		j.Started = time.Unix(now, 0)
	case "finished", "failed", "killed", "error", "gone", "unknown":
		j.Ended = time.Unix(now, 0)
		j.c.endedTasks.Store(j.ID, true)
	}
	if change != nil {
		change(&j.OneOff)
	}
	_ = json.NewEncoder(j.w).Encode(services.OneOffUpdate{Job: &j.OneOff}) // the client may be gone
	j.w.(http.Flusher).Flush()
}

// launch reports that the task was sent to the agent a1, and creates its sandbox at /sandbox.
func (j *fakeJob) launch() *fakeJob {
	j.c.setSandbox(j.ID, "/sandbox")
	j.AgentID, j.Host, j.Size = "a1", "host1", services.Size{CPUs: 0.5, MemMB: 64}
	j.send("staging", nil)
	return j
}

// awaitKill returns the next kill. It fails the test if the client leaves without one.
func (j *fakeJob) awaitKill() services.OneOffKill {
	select {
	case kill := <-j.c.kills:
		return kill
	case <-j.r.Context().Done():
	}
	if len(j.c.kills) == 0 {
		j.c.t.Error("the client has left without a kill")
		return services.OneOffKill{}
	}
	return <-j.c.kills
}

// ended returns a change that gives a job an exit code, unless that is negative, a reason and a message.
func ended(code int, reason, message string) func(*services.OneOff) {
	return func(job *services.OneOff) {
		if job.Reason, job.Message = reason, message; code >= 0 {
			job.ExitCode = &code
		}
	}
}
