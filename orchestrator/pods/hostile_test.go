package pods

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/limits/ledger"
	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
)

// openShop returns the namespace shop of a leader without a log. jobs serves the master's API, and may be nil.
func openShop(t *testing.T, jobs http.HandlerFunc) *namespace {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	g, err := guard.New(guard.Config{}, guard.Deps{Log: log, Audit: log})
	if err != nil {
		t.Fatal(err)
	}
	s := New(Deps{Log: log})
	s.Attach(openMaster{Handler: jobs, guard: g})
	current := &term{Server: s, ctx: t.Context(), namespaces: map[string]*namespace{}}
	s.current.Store(current)
	n, done, err := current.open("shop")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(done)
	return n
}

// put adds a revision without saving it.
func (n *namespace) put(r *history.Revision) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.history.Apply(n.history.Plan(time.Now(), r))
}

// serve passes a request to the API as the master does.
func (n *namespace) serve(w http.ResponseWriter, r *http.Request) {
	w, r = n.term.Front(w, r)
	n.term.guard.Serve(w, r, access.Path{Area: access.Public}, n.term.ServeHTTP)
}

func newRequest(ctx context.Context, method, path, body string) *http.Request {
	return httptest.NewRequestWithContext(ctx, method, "/kubernetes/api/v1/namespaces/shop/"+path, strings.NewReader(body))
}

// liveBytes returns the size of the heap without its garbage.
func liveBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestObjectKeepsOnlyItsText checks that an object has nothing in memory beyond the JSON for which its team pays.
func TestObjectKeepsOnlyItsText(t *testing.T) {
	many := "[" + strings.Repeat("{},", 1999) + "{}]"
	for name, spec := range map[string]string{
		"a repeated list":      `{"ports": ` + many + `, "ports": [{}]}`,
		"a hidden field":       `{"containers": ` + many + `, "containers": [{}]}, "spec": {}`,
		"spaces in a raw part": `{"ports": [{"targetPort": [` + strings.Repeat(" ", 400<<10) + `]}]}`,
	} {
		body, before := []byte(`{"spec": `+spec+`}`), liveBytes()
		kept := make([]*object.Object, 20)
		for i := range kept {
			var err error
			if kept[i], err = object.Decode(object.Service, body); err != nil {
				t.Fatal(err)
			}
		}
		if each := (liveBytes() - before) / int64(len(kept)); each > 32<<10 {
			t.Errorf("with %s, an object of %d bytes keeps %d", name, len(object.Encode(kept[0])), each)
		}
		runtime.KeepAlive(kept)
	}
}

// TestDeepPatch checks that a JSON patch can't bury a large value. The library copies that value once for each level above it.
func TestDeepPatch(t *testing.T) {
	const levels = 40
	large := fmt.Sprintf(`{"op": "add", "path": "/a", "value": %q}`, strings.Repeat("x", 400<<10))
	nest := strings.Repeat("[", 12) + "0" + strings.Repeat("]", 12)
	byPaths, byMoves := `{"op": "add", "path": "/b", "value": 0}`, large
	for i := range levels {
		byPaths += fmt.Sprintf(`, {"op": "replace", "path": "/b%s", "value": %s}`, strings.Repeat("/0", 12*i), nest)
		byMoves += fmt.Sprintf(`, {"op": "add", "path": "/b", "value": %s}, {"op": "move", "from": "/a", "path": "/b%s"},
			{"op": "move", "from": "/b", "path": "/a"}`, nest, strings.Repeat("/0", 12))
	}
	byMoves += `, {"op": "copy", "from": "/a", "path": "/c0"}`
	for i := range levels {
		byMoves += fmt.Sprintf(`, {"op": "move", "from": "/c%d%s", "path": "/c%d"}`, i, strings.Repeat("/0", 12), i+1)
	}
	byPaths += "," + strings.Replace(large, "/a", "/b"+strings.Repeat("/0", 12*levels), 1) +
		`, {"op": "copy", "from": "/b", "path": "/c"}, {"op": "remove", "path": "/c` + strings.Repeat("/0", 12*levels) + `"}`
	for name, patch := range map[string]string{"paths": byPaths, "moves": byMoves} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := object.Patch(&object.Object{Kind: object.ConfigMap}, object.JSONPatch, []byte("["+patch+"]"))
		runtime.ReadMemStats(&after)
		if used := (after.TotalAlloc - before.TotalAlloc) >> 20; err == nil || used > 32 {
			t.Errorf("a patch with %s has taken %d MiB: %v", name, used, err)
		}
	}
	old := &object.Object{Kind: object.ConfigMap, Data: map[string]string{"k": "v"}}
	old.Metadata.Labels = map[string]string{"a": "b"}
	o, err := object.Patch(old, object.JSONPatch, []byte(`[{"op": "move", "from": "/data/k", "path": "/metadata/labels/k"}]`))
	if err != nil || o.Metadata.Labels["k"] != "v" {
		t.Errorf("an ordinary move gives %v, %v", o, err)
	}
}

// stalledClient is a client that reads nothing.
type stalledClient struct {
	*httptest.ResponseRecorder
	ctx context.Context
}

func (c stalledClient) Write([]byte) (int, error) {
	if c.Code == http.StatusOK { // a refusal is short, and fits into the socket
		<-c.ctx.Done()
	}
	return 0, context.Canceled
}

// TestMemoryOfWatches checks what the watches of a client that reads nothing keep alive.
func TestMemoryOfWatches(t *testing.T) {
	large := map[string]string{"k": strings.Repeat("x", 400<<10)}
	configMap := func(name string, labels map[string]string) *history.Revision {
		return &history.Revision{Object: &object.Object{Kind: object.ConfigMap, Metadata: object.Meta{Name: name, Labels: labels}, Data: large}}
	}
	var parameters strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&parameters, "&%x", i)
	}
	for name, c := range map[string]struct {
		query   string
		between func(*namespace) // the changes after the start of each watch
	}{
		"an object that has left the selector": {query: "resourceVersion=2&labelSelector=a"},
		"a selector with many values":          {query: "labelSelector=a+notin+(" + strings.Repeat(",", 15<<10) + ")"},
		"many parameters":                      {query: parameters.String()},
		"objects that have been replaced": {between: func(n *namespace) {
			for _, name := range []string{"b", "c", "d"} {
				n.put(configMap(name, nil))
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := openShop(t, nil)
				n.put(configMap("a", map[string]string{"a": ""}))
				n.put(configMap("a", nil))
				const watches = 50
				before := liveBytes()
				for range watches {
					go n.serve(stalledClient{httptest.NewRecorder(), t.Context()}, newRequest(t.Context(), "GET", "configmaps?watch=1&"+c.query, ""))
					synctest.Wait()
					if c.between != nil {
						c.between(n)
					}
				}
				n.history.Apply(n.history.Plan(time.Now().Add(history.MaxAge), nil)) // forgets all changes
				if each := (liveBytes() - before) / watches; each > 128<<10 {
					t.Errorf("each watch keeps %d KiB", each>>10)
				}
			})
		})
	}
}

// TestFirstObjectsOfWatchesCount checks that a watch counts as extra streams until it has sent its initial objects.
func TestFirstObjectsOfWatchesCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := openShop(t, nil)
		n.term.streams = ledger.NewShared(ledger.Limit{Each: 100, Total: 100})
		for i := range 2 * objectsPerStream {
			n.put(&history.Revision{Object: &object.Object{Kind: object.ConfigMap, Metadata: object.Meta{Name: fmt.Sprint("c", i)}}})
		}
		go n.serve(stalledClient{httptest.NewRecorder(), t.Context()}, newRequest(t.Context(), "GET", "configmaps?watch=1", ""))
		go n.serve(httptest.NewRecorder(), newRequest(t.Context(), "GET", "configmaps?watch=1", ""))
		<-time.After(time.Second)
		if got := n.term.streams.All(); got != 3+1 {
			t.Errorf("a stalled and a quick watch count as %d streams, want 4", got)
		}
	})
}

// TestTokenEndsWithJob checks that a token ends as soon as its job does. The token's holder can keep the runner busy for hours.
func TestTokenEndsWithJob(t *testing.T) {
	var job atomic.Pointer[api.OneOff]
	n := openShop(t, func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, object.Encode(job.Load())) })
	pod := &history.Revision{Object: &object.Object{Kind: object.Pod, Metadata: object.Meta{Name: "driver", Namespace: "shop"}}}
	pod.Object.Status.Phase, pod.Launch.Creator.Principal = object.Running, "ann"
	var token string
	token, pod.Launch.TokenHash = newToken(pod.Object)
	n.put(pod)
	for _, ended := range []time.Time{{}, time.Now()} {
		job.Store(&api.OneOff{Ended: ended})
		for _, method := range []string{"GET", "DELETE"} {
			w, r := httptest.NewRecorder(), newRequest(t.Context(), method, "configmaps", "")
			r.Header.Set("Authorization", "Bearer "+token)
			n.serve(w, r)
			if want := map[bool]int{true: http.StatusOK, false: http.StatusUnauthorized}[ended.IsZero()]; w.Code != want {
				t.Errorf("%s has the status %d, want %d: %s", method, w.Code, want, w.Body)
			}
		}
	}
}

// TestStreamsEndWithJob checks, on a fake clock, that the open streams of a token end with its job, although no runner updates the
// status of its pod.
func TestStreamsEndWithJob(t *testing.T) {
	for _, path := range []string{"configmaps?watch=1", "pods/driver/log"} {
		t.Run(path, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var job atomic.Pointer[api.OneOff]
				job.Store(&api.OneOff{})
				n := openShop(t, func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path == api.OneOffPath {
						answer(w, http.StatusOK, object.Encode(job.Load()))
						return
					}
					<-r.Context().Done() // the agent is slow
				})
				pod := &history.Revision{Object: &object.Object{Kind: object.Pod, Metadata: object.Meta{Name: "driver", Namespace: "shop"}}}
				pod.Object.Spec.Containers, pod.Object.Spec.NodeName = []object.Container{{Name: "main"}}, "a1"
				pod.Object.Status.Phase, pod.Object.Status.StartTime = object.Running, object.Stamp(time.Now())
				pod.Launch.Creator.Principal, pod.Launch.Agent = "ann", "a1"
				var token string
				token, pod.Launch.TokenHash = newToken(pod.Object)
				n.put(pod)
				r, ended := newRequest(t.Context(), "GET", path, ""), make(chan struct{})
				r.Header.Set("Authorization", "Bearer "+token)
				go func() {
					defer close(ended)
					n.serve(httptest.NewRecorder(), r)
				}()
				endsSoon := func() bool {
					select {
					case <-ended:
						return true
					case <-time.After(bookmarkInterval + time.Second):
						return false
					}
				}
				if endsSoon() {
					t.Errorf("%s ends before the job", path)
				}
				job.Store(&api.OneOff{Ended: time.Now()})
				if !endsSoon() {
					t.Errorf("%s outlasts the job", path)
				}
			})
		})
	}
}

// TestLongPaths checks that a mount's paths are short. The translation goes through them once for each file.
func TestLongPaths(t *testing.T) {
	n := openShop(t, nil)
	for _, field := range []string{`"subPath": "%s", "mountPath": "/m"`, `"mountPath": "%s"`} {
		pod := `{"metadata": {"name": "p"}, "spec": {"restartPolicy": "Never", "volumes": [{"name": "v", "secret": {"secretName": "s",
			"items": [` + strings.Repeat(`{"key": "k", "path": "p"},`, 1999) + `{}]}}], "containers": [{"name": "c", "image": "i",
			"volumeMounts": [{"name": "v", ` + fmt.Sprintf(field, strings.Repeat("/a", 200<<10)) + `}]}]}}`
		w, start := httptest.NewRecorder(), time.Now()
		n.serve(w, newRequest(t.Context(), "POST", "pods", pod))
		if !strings.Contains(w.Body.String(), "a path can have") {
			t.Errorf("after %v: %.300s", time.Since(start), w.Body)
		}
	}
}

// TestEndlessEventOfAgent checks how much the leader reads from an agent whose log is one endless event.
func TestEndlessEventOfAgent(t *testing.T) {
	var read atomic.Int64
	var query atomic.Value
	n := openShop(t, func(w http.ResponseWriter, r *http.Request) {
		query.Store(r.URL.RawQuery)
		for part := make([]byte, 32<<10); read.Load() < 64<<20; read.Add(int64(len(part))) {
			if _, err := w.Write(part); err != nil {
				return
			}
		}
	})
	pod := &history.Revision{Object: &object.Object{Kind: object.Pod, Metadata: object.Meta{Name: "p", Namespace: "shop"}}}
	pod.Object.Spec.Containers, pod.Object.Spec.NodeName = []object.Container{{Name: "main"}}, "a1"
	pod.Object.Status.Phase, pod.Object.Status.StartTime = object.Running, object.Stamp(time.Now())
	pod.Launch.Agent, pod.Launch.Framework = "a1", "f"
	n.put(pod)
	w := httptest.NewRecorder()
	n.serve(w, newRequest(t.Context(), "GET", "pods/p/log", ""))
	if got := read.Load(); got == 0 || got > 8<<20 || w.Code == http.StatusOK {
		t.Errorf("the leader has read %d MiB, and answers %d: %.200s", got>>20, w.Code, w.Body)
	}
	if !strings.Contains(fmt.Sprint(query.Load()), "framework=f") {
		t.Errorf("the leader asks for the tasks of all frameworks: %v", query.Load())
	}
}
