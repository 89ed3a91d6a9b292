package clients

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"mezzo/api/mesos/recordio"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

type idValue struct{ Value string }

// plainEvent has the fields of an event that a plainFramework reads.
type plainEvent struct {
	Subscribed *struct {
		FrameworkID idValue `json:"framework_id"`
	}
	Offers struct {
		Offers []struct {
			ID      idValue
			AgentID idValue `json:"agent_id"`
			GangID  string  `json:"gang_id"`
		}
	}
	Gangs struct {
		Statuses []struct{ ID, State string }
	}
	Update *struct {
		Status struct {
			TaskID      idValue `json:"task_id"`
			AgentID     idValue `json:"agent_id"`
			State, UUID string
		}
	}
}

// plainFramework runs one gang with nothing but HTTP and JSON, as docs/reference/scheduler-api.md describes. The cluster has one agent.
type plainFramework struct {
	t                  *testing.T
	url, role, command string
	ranks              int
	id, stream         string
	attempt            int

	mu     sync.Mutex
	states map[string]string // of the gang, under "gang", and of the tasks
}

const oneRank = `[{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}}, {"name": "mem", "type": "SCALAR", "scalar": {"value": 32}}]`

func startPlain(t *testing.T, c *native.Cluster, role string, ranks int, command string) *plainFramework {
	f := &plainFramework{
		t: t, url: "http://" + c.Master + "/api/v1/scheduler", role: role, ranks: ranks, command: command, states: map[string]string{},
	}
	response, err := f.post(fmt.Sprintf(`{"type": "SUBSCRIBE", "subscribe": {"suppressed_roles": [%q], "framework_info":
		{"user": "root", "name": %[1]q, "roles": [%[1]q], "capabilities": [{"type": "MULTI_ROLE"}]}}}`, role))
	if err != nil {
		t.Fatal(err)
	}
	f.stream = response.Header.Get("Mesos-Stream-Id")
	var reading sync.WaitGroup
	reading.Go(func() {
		defer response.Body.Close()
		for records := recordio.NewReader(response.Body, 1<<20); ; {
			var ev plainEvent
			record, err := records.Next()
			if err != nil { // the test has ended, or will time out
				return
			}
			if err := json.Unmarshal(record, &ev); err != nil {
				t.Error(err)
			}
			f.handle(&ev)
		}
	})
	t.Cleanup(reading.Wait)
	return f
}

func (f *plainFramework) post(body string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(f.t.Context(), http.MethodPost, f.url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	if f.stream != "" {
		request.Header.Set("Mesos-Stream-Id", f.stream)
	}
	return http.DefaultClient.Do(request)
}

func (f *plainFramework) call(kind, format string, args ...any) {
	response, err := f.post(fmt.Sprintf(`{"type": %q, "framework_id": {"value": %q}, %q: %s}`,
		kind, f.id, strings.ToLower(kind), fmt.Sprintf(format, args...)))
	if err != nil {
		if f.t.Context().Err() == nil {
			f.t.Error(err)
		}
		return
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusAccepted {
		f.t.Errorf("%s: %s: %s", kind, response.Status, text)
	}
}

func (f *plainFramework) request() {
	f.attempt++
	f.call("REQUEST", `{"gangs": [{"id": "try-%d", "role": %q, "count": %d, "resources": %s}]}`, f.attempt, f.role, f.ranks, oneRank)
}

func (f *plainFramework) handle(ev *plainEvent) {
	if ev.Subscribed != nil {
		f.id = ev.Subscribed.FrameworkID.Value
		f.request()
	}
	for _, s := range ev.Gangs.Statuses {
		f.set("gang", s.State)
	}
	for _, o := range ev.Offers.Offers {
		var tasks []string
		for rank := range f.ranks {
			tasks = append(tasks, fmt.Sprintf(`{"name": "rank", "task_id": {"value": "%s.%d"}, "agent_id": {"value": %q}, "resources": %s,
				"command": {"value": %q}}`, o.GangID, rank, o.AgentID.Value, oneRank, fmt.Sprintf("RANK=%d; %s", rank, f.command)))
		}
		f.call("ACCEPT", `{"offer_ids": [{"value": %q}], "operations": [{"type": "LAUNCH", "launch": {"task_infos": [%s]}}]}`,
			o.ID.Value, strings.Join(tasks, ","))
	}
	if ev.Update == nil {
		return
	}
	s := ev.Update.Status
	f.set(s.TaskID.Value, s.State)
	if s.UUID != "" {
		f.call("ACKNOWLEDGE", `{"agent_id": {"value": %q}, "task_id": {"value": %q}, "uuid": %q}`, s.AgentID.Value, s.TaskID.Value, s.UUID)
	} else if s.State == "TASK_LOST" && strings.HasSuffix(s.TaskID.Value, ".0") { // a slow machine has let the offer expire
		f.request()
	}
}

func (f *plainFramework) set(key, state string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.states[key] = state
}

// await waits until n tasks have a state, or until the gang has it.
func (f *plainFramework) await(n int, state string) {
	f.t.Helper()
	testenv.Until(f.t, fmt.Sprintf("%s has %d times %s", f.role, n, state), func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		found := 0
		for _, s := range f.states {
			if s == state {
				found++
			}
		}
		return found == n
	})
}

// TestTwoGangs has two jobs of 6 ranks that wait for a full agent with 8 CPUs. Each rank waits for the others, as in MPI. With
// ordinary offers, each job would get about half of the CPUs, and wait forever.
func TestTwoGangs(t *testing.T) {
	c := native.Start(t, "--resources=cpus:8;mem:2048", "--insecure") // with one login, all frameworks would rest after each turn
	dir := native.ShortDir(t)
	release := func(ranks ...int) {
		for _, rank := range ranks {
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprint("end", rank)), nil, 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	explains := func(framework, want string) {
		testenv.Until(t, "explain says: "+want, func() bool {
			out, _ := c.Command(t.Context(), "frameworks", "explain", framework).CombinedOutput()
			return strings.Contains(string(out), want)
		})
	}
	barrier := func(job string) string {
		return fmt.Sprintf("cd %s; touch %s$RANK; until [ $(ls | grep -c ^%[2]s) = 6 ]; do sleep 0.1; done", dir, job)
	}
	startPlain(t, c, "hog", 8, "until [ -e "+dir+"/end$RANK ]; do sleep 0.1; done").await(8, "TASK_RUNNING")
	startPlain(t, c, "huge", 9, "true").await(1, "TOO_LARGE")
	explains("huge", "only 8 of its 9 ranks")
	one := startPlain(t, c, "one", 6, barrier("one"))
	one.await(1, "GATHERING")
	two := startPlain(t, c, "two", 6, barrier("two"))
	two.await(1, "QUEUED")

	release(0, 1, 2, 3)
	explains("one", "capacity for 4 of its 6 ranks")
	explains("two", "held for another gang")
	release(4, 5, 6, 7)
	one.await(6, "TASK_FINISHED")
	two.await(6, "TASK_FINISHED")
}
