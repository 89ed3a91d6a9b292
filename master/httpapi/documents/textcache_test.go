package documents

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/limits/bounds"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/usage"
	"mezzo/master/core"
	"mezzo/master/workload"
)

// countingFormat returns a format that encodes a few mutable fields of each element, and a counter
// of the elements that it has encoded.
func countingFormat() (*Format, *int) {
	encoded := new(int)
	show := func(v ...any) any { *encoded++; return fmt.Sprint(v...) }
	return &Format{
		Marshal:  json.Marshal,
		Task:     func(t *workload.Task) any { return show(t.ID, t.State, len(t.Statuses), t.Resources) },
		Executor: func(x *workload.Executor) any { return show(x.ID, x.Resources) },
		Agent:    func(a *core.Agent) any { return show(a.ID, a.Connected, a.Total, a.Drain.GetState()) },
	}, encoded
}

// TestOnlyChangesAreEncoded checks that only changed elements are encoded again, and that the document is still
// identical to one written with an empty cache. The rows run in order against the same cache.
func TestOnlyChangesAreEncoded(t *testing.T) {
	// One task, executor and agent, each with modified copies. The copies keep the cache key: the
	// Info pointer of a task or executor, and the ID of an agent.
	task := &workload.Task{ID: "t", State: v1.TaskState_TASK_RUNNING, Info: &v1.Task{}}
	taskWithUsage, ended, updated := *task, *task, *task
	taskWithUsage.Usage = &usage.ContainerUsage{}
	ended.State = v1.TaskState_TASK_FINISHED
	updated.Statuses = []*v1.TaskStatus{{}}
	executor := &workload.Executor{ID: "e", Info: &v1.ExecutorInfo{}}
	executorWithUsage, grown := *executor, *executor
	executorWithUsage.Usage = &usage.ContainerUsage{}
	grown.Resources = resources.MustParse("cpus:1")
	agent := core.Agent{ID: "a", Info: &v1.AgentInfo{}, Total: resources.MustParse("cpus:1")}
	disconnected, larger, draining := agent, agent, agent
	agent.Connected, larger.Connected, draining.Connected = true, true, true
	larger.Total = resources.MustParse("cpus:2")
	draining.Drain = &v1.DrainInfo{State: v1.DrainState_DRAINING.Enum()}

	f, encoded := countingFormat()
	cache := newTextCache(f)
	for i, tt := range []struct {
		task     *workload.Task
		executor *workload.Executor
		agent    core.Agent
		encoded  int // how many of the three differ from the previous row
	}{
		{task, executor, agent, 3},
		{task, executor, agent, 0},
		{&taskWithUsage, &executorWithUsage, agent, 0}, // documents don't show usage
		{&ended, executor, disconnected, 2},
		{&taskWithUsage, executor, larger, 2},
		{&updated, &grown, draining, 3},
		{&updated, &grown, draining, 0},
	} {
		body := func(w *Writer) {
			w.Tasks("tasks", []*workload.Task{tt.task})
			w.Executors("executors", []*workload.Executor{tt.executor})
			w.Agents("agents", []core.Agent{tt.agent})
		}
		const clusterSize = 3
		*encoded = 0
		got, _, err := cache.write(clusterSize, body)
		if err != nil || *encoded != tt.encoded {
			t.Errorf("row %d: %d elements were encoded, want %d; %v", i, *encoded, tt.encoded, err)
		}
		if want, _, err := newTextCache(f).write(clusterSize, body); err != nil || string(got.Bytes()) != string(want.Bytes()) {
			t.Errorf("row %d: got %s, want %s; %v", i, got.Bytes(), want.Bytes(), err)
		}
	}
	cache.lockAndClear()
	if len(cache.tasks)+len(cache.executors)+len(cache.agents) > 0 {
		t.Error("the cache is not empty after forget")
	}
}

// TestStaleEntriesAreEvicted checks that cache entries for tasks that no longer exist do not accumulate.
func TestStaleEntriesAreEvicted(t *testing.T) {
	f, _ := countingFormat()
	cache := newTextCache(f)
	for i := range 10 * minTexts {
		task := &workload.Task{ID: ids.TaskID(fmt.Sprint(i)), Info: &v1.Task{Name: proto.String("t")}}
		// The cluster has one task at a time. Even so, the cache may grow to about minTexts
		// entries before it is cleared.
		if _, _, err := cache.write(1, func(w *Writer) { w.Tasks("tasks", []*workload.Task{task}) }); err != nil {
			t.Fatal(err)
		}
		if len(cache.tasks) > 64 {
			t.Fatalf("%d texts are cached for one task", len(cache.tasks))
		}
	}
}

// TestFilteredViewKeepsCache checks that writing a document for a small, filtered View does not evict the cache
// entries for the rest of a large cluster.
func TestFilteredViewKeepsCache(t *testing.T) {
	f, encoded := countingFormat()
	tasks := make([]*workload.Task, 3*minTexts)
	for i := range tasks {
		tasks[i] = &workload.Task{ID: ids.TaskID(fmt.Sprint(i)), Info: &v1.Task{}}
	}
	snapshot := func(tasks []*workload.Task) func() *core.Snapshot {
		return func() *core.Snapshot { return &core.Snapshot{Frameworks: []core.FrameworkView{{Tasks: tasks}}} }
	}
	c, all := NewCache(), NewView(snapshot(tasks))
	for _, v := range []*View{all, all.Part(snapshot(tasks[:1])), all} {
		if _, err := c.Document(v, f, "", func(w *Writer, s *core.Snapshot) { w.Tasks("tasks", s.Frameworks[0].Tasks) }); err != nil {
			t.Fatal(err)
		}
	}
	if *encoded != len(tasks) {
		t.Errorf("%d texts were encoded for %d tasks", *encoded, len(tasks))
	}
}

// TestElementEncodingError checks that a document fails if one of its elements cannot be encoded. It must fail
// the second time too, when the element could be in the cache.
func TestElementEncodingError(t *testing.T) {
	f, _ := countingFormat()
	f.Marshal = func(any) ([]byte, error) { return nil, errors.New("broken") }
	cache := newTextCache(f)
	tasks := []*workload.Task{{Info: &v1.Task{}}}
	executors := []*workload.Executor{{Info: &v1.ExecutorInfo{}}}
	for name, body := range map[string]func(*Writer){
		"task":     func(w *Writer) { w.Tasks("tasks", tasks) },
		"executor": func(w *Writer) { w.Executors("executors", executors) },
		"agent":    func(w *Writer) { w.Agents("agents", []core.Agent{{ID: "a"}}) },
	} {
		for range 2 {
			if text, _, err := cache.write(1, body); err == nil || text != nil {
				t.Errorf("%s: got %s, %v; want only an error", name, text.Bytes(), err)
			}
		}
	}
}

// TestLargeStaleEntriesAreEvicted replaces a large task or executor after each document. The cluster has so many small tasks
// that the number of entries never empties the cache.
func TestLargeStaleEntriesAreEvicted(t *testing.T) {
	const size = 4 << 20
	large := strings.Repeat("x", size)
	for kind, add := range map[string]func(*core.Snapshot){
		"task": func(s *core.Snapshot) {
			s.Frameworks[0].Tasks = []*workload.Task{workload.NewTask("f", &v1.TaskInfo{Name: &large}, bounds.Size{}, resources.Resources{})}
		},
		"executor": func(s *core.Snapshot) {
			s.Executors = []*workload.Executor{{Info: &v1.ExecutorInfo{Name: &large}, Size: bounds.Size{Bytes: size}}}
		},
	} {
		f, encoded := countingFormat()
		c, small := NewCache(), make([]*workload.Task, 1000)
		for i := range small {
			small[i] = &workload.Task{Info: &v1.Task{}}
		}
		for range 40 {
			s := &core.Snapshot{Frameworks: []core.FrameworkView{{Completed: small}}}
			add(s)
			_, err := c.Document(NewView(func() *core.Snapshot { return s }), f, "", func(w *Writer, s *core.Snapshot) {
				w.Tasks("tasks", slices.Concat(s.Frameworks[0].Tasks, s.Frameworks[0].Completed))
				w.Executors("executors", s.Executors)
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if n := len(c.texts[f].tasks) + len(c.texts[f].executors) - len(small); n*size > 80<<20 || *encoded != len(small)+40 {
			t.Errorf("%s: the cache keeps %d large ones, and has encoded %d elements", kind, n, *encoded)
		}
	}
}

// TestGoneAgentsAreEncodedOnce writes the same list twice, and then another one of the same length.
func TestGoneAgentsAreEncodedOnce(t *testing.T) {
	encoded := 0
	cache := newTextCache(&Format{Marshal: func(v any) ([]byte, error) { encoded++; return json.Marshal(v) }})
	first := []ids.AgentID{"a"}
	for i, list := range [][]ids.AgentID{first, first, {"b"}} {
		text, _, err := cache.write(0, func(w *Writer) { w.GoneAgents(list) })
		want := fmt.Sprintf(`{"gone_agents":[{"value":%q}]}`, list[0])
		if err != nil || string(text.Bytes()) != want || encoded != 1+i/2 {
			t.Errorf("document %d is %s after %d encodings, with the error %v; want %s", i, text.Bytes(), encoded, err, want)
		}
	}
}
