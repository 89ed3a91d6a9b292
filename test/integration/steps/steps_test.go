package steps

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"mezzo/agent/volume/operation"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/mezzo/web"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// lockStep appends each number to the volume /a, and then to /b.
const lockStep = `trap exit TERM; i=0; while :; do i=$((i+1)); echo $i >>/a/log; echo $i >>/b/log; usleep 200; done`

// frozen allows for a loaded machine.
var frozen = volumes.Take{Consistency: volumes.Frozen, MaxPause: time.Minute}

// addFiles makes each pass over a volume take some time.
func addFiles(t *testing.T, dir string, n int) {
	t.Helper()
	for i := range n {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint("z", i)), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSteps(t *testing.T) {
	a := start(t)
	writer := a.run(t, lockStep, "-v", "a:/a", "-v", "b:/b")
	a.awaitGrowth(t, "b")
	addFiles(t, a.dir(t, "a"), 1000)
	var first volumes.Snapshot // of the volume a

	t.Run("two volumes are one point in time", func(t *testing.T) {
		before := a.lines(t, "b")
		all := a.take(frozen, "a", "b").ends(t, "").Snapshots
		first = all[0]
		a.restore(t, "a", all[0], "a2")
		a.restore(t, "b", all[1], "b2")
		if inA, inB := a.lines(t, "a2"), a.lines(t, "b2"); inB < before || inA != inB && inA != inB+1 || first.Pause <= 0 {
			t.Errorf("the copies have %d and %d lines, after a pause of %v; b had %d before", inA, inB, first.Pause, before)
		}
		a.awaitGrowth(t, "b")
	})
	t.Run("a long pause ends", func(t *testing.T) {
		a.take(volumes.Take{Consistency: volumes.Frozen, MaxPause: time.Microsecond}, "a").ends(t, volumes.LongPause)
		a.awaitGrowth(t, "b")
	})
	t.Run("hooks", func(t *testing.T) { checkHooks(t, a, writer) })
	t.Run("writes through mmap", func(t *testing.T) { checkMmap(t, a) })
	t.Run("only masters order steps", func(t *testing.T) { checkCallers(t, a, writer) })
	t.Run("a launch ends a stopped snapshot", func(t *testing.T) { checkStopped(t, a) })

	t.Run("copies are replaced only when they are unused", func(t *testing.T) {
		a.take(volumes.Take{Consistency: volumes.Stopped}, "a").ends(t, volumes.InUse)
		a.fetch("a", first, "a").ends(t, "")
		late := a.install(first, "a")
		late.ends(t, volumes.InUse)
		retire := a.order(volumes.Step{Retire: &volumes.Retire{Volume: "a", Generation: 1000}})
		testenv.Until(t, "the step waits", func() bool { return strings.Contains(retire.ask(t, "0s").Phase, "until no task") })
		a.awaitGrowth(t, "a")
		a.user.Must(t, "kill", writer)
		report := retire.ends(t, "")
		newest := a.lines(t, "a@1000")
		if report.Aside == nil || report.Aside.Name != "a@1000" || newest < a.lines(t, "b") || a.lines(t, "a") != 0 {
			t.Fatalf("set aside: %+v, with %d lines", report.Aside, newest)
		}
		if again := a.order(retire.order.Step).ends(t, ""); !reflect.DeepEqual(again, report) {
			t.Errorf("the repeated step reports %+v, want %+v", again.Aside, report.Aside)
		}
		a.order(late.order.Step).ends(t, volumes.Outdated)
		a.user.Fails(t, "NAME:/container/path", "run", "-v", "a@1000:/a", a.Image, "true")
		resp, err := http.Get("http://" + a.Agents[0] + "/volumes/archive?role=default&principal=team:default&name=a@1000")
		if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("export the copy: %v, %v", resp, err)
		}
		a.order(volumes.Step{Install: &volumes.Install{Volume: "a", Aside: "a@1000", Generation: 1001}}).ends(t, "")
		if got := a.lines(t, "a"); got != newest {
			t.Errorf("the volume has %d lines, want %d", got, newest)
		}
		// This test has ordered the steps, so the agent refuses tasks until the masters have its next inventory.
		testenv.Until(t, "the masters follow the later generation", func() bool {
			out, said, err := a.user.Run(t, "run", "-v", "a:/a", a.Image, "true")
			if err != nil && !strings.Contains(said, "of generation 1001, and the task needs") {
				t.Fatalf("mezzo run: %v\n%s%s", err, out, said)
			}
			return err == nil
		})
	})

	resp, err := http.Get("http://" + a.Agents[0] + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	metrics, _ := io.ReadAll(resp.Body)
	for name, value := range map[string]string{"pauses_too_long_total": "1\n", "worker_memory_peak_bytes": "[1-9]", "steps_unfinished": "0"} {
		if !regexp.MustCompile(`mezzo_agent_volume_` + name + `\{principal="team:default"\} ` + value).Match(metrics) {
			t.Errorf("/metrics has no %s with the value %q", name, value)
		}
	}
	testenv.Files(t, a.Dir, func(path string, content []byte) {
		if bytes.Contains(content, []byte(password)) {
			t.Errorf("%s has the team's key", path)
		}
	})
}

func checkHooks(t *testing.T, a *agent, writer string) {
	with := func(task, before string) volumes.Take {
		take := frozen
		take.Hooks = []volumes.Hook{{Task: task, Before: []string{"sh", "-c", before}, After: []string{"sh", "-c", "echo x >>/b/after"}}}
		return take
	}
	a.restore(t, "b", a.take(with(writer, "echo dump >/b/before"), "b").ends(t, "").Snapshots[0], "hooked")
	if a.read(t, "hooked", "before") != "dump" || a.read(t, "hooked", "after") != "" || a.read(t, "b", "after") != "x" {
		t.Error("the hooks did not run just before and after the snapshot")
	}
	r := a.take(with(writer, "seq 100000; echo no room; exit 3"), "b").ends(t, volumes.HookFailed)
	if !strings.Contains(r.Error, "status 3") || strings.Contains(r.Error, "no room") || len(r.Error) > 1000 {
		t.Errorf("the error is %.2000q", r.Error)
	}
	slow := with(writer, "sleep 1000")
	slow.Hooks[0].Timeout, slow.Hooks[0].After = time.Second, nil
	a.take(slow, "b").ends(t, volumes.HookFailed)
	if got := a.read(t, "b", "after"); got != "x\nx" {
		t.Errorf("the After hooks have written %q", got)
	}
}

// checkMmap has a writer whose changes leave no trace in the times of its file.
func checkMmap(t *testing.T, a *agent) {
	testenv.NeedProgram(t, native.Python)
	const script = `import mmap, os, time
fd = os.open("/mnt/counter", os.O_RDWR | os.O_CREAT)
os.ftruncate(fd, 4096)
m = mmap.mmap(fd, 4096)
for i in range(1, 1 << 40):
    m[:8] = i.to_bytes(8, "big")
    time.sleep(0.001)`
	task := a.user.Must(t, "run", "-d", "--host-files", "-v", "mapped:/mnt", "--", native.Python, "-c", script)
	defer a.user.Must(t, "kill", task)
	counter := func(volume string) uint64 {
		text, _ := os.ReadFile(a.dir(t, volume) + "/counter")
		return binary.BigEndian.Uint64(append(text, make([]byte, 8)...))
	}
	var last uint64
	for range 2 {
		testenv.Until(t, "the task writes", func() bool { return counter("mapped") > last })
		before := counter("mapped")
		a.restore(t, "mapped", a.take(frozen, "mapped").ends(t, "").Snapshots[0], "mapped2")
		if last = counter("mapped2"); last < before {
			t.Errorf("the snapshot has %d, although the file had %d before", last, before)
		}
	}
}

func checkCallers(t *testing.T, a *agent, writer string) {
	var state struct{ Slaves []struct{ ID string } }
	if err := a.Get(t.Context(), "http://"+a.Master+"/slaves", &state); err != nil {
		t.Fatal(err)
	}
	discard := volumes.Order{Team: "default", Step: volumes.Step{Discard: &volumes.Discard{Volume: "a"}}}
	// This process is an admin of the cluster, because it runs on the master's machine.
	for _, url := range []string{"http://" + a.Agents[0], "http://" + a.Master + web.RelayPath + "/" + state.Slaves[0].ID} {
		admin := &agent{client: &http.Client{}, url: url}
		for _, method := range []string{http.MethodPut, http.MethodDelete} {
			if status, body := admin.send(t, method, "step-1", discard); status/100 != 4 {
				t.Errorf("%s at %s: %d %s", method, url, status, body)
			}
		}
	}
	// A team's step reaches neither the volumes nor the tasks of another team.
	foreign := a.take(frozen, "a")
	foreign.order.Team = "other"
	foreign.ends(t, volumes.Missing)
	if err := os.MkdirAll(strings.ReplaceAll(a.dir(t, "own"), "default", "other"), 0o700); err != nil {
		t.Fatal(err)
	}
	hooked := frozen
	hooked.Hooks = []volumes.Hook{{Task: writer, Before: []string{"touch", "/a/foreign"}}}
	foreign = a.take(hooked, "own")
	foreign.order.Team = "other"
	foreign.ends(t, volumes.HookFailed)
	if status, body := a.send(t, http.MethodPut, foreign.id, discard); status != http.StatusConflict {
		t.Errorf("the ID of another team's step: %d %s", status, body)
	}
	// A task's symlink leads the worker nowhere.
	if err := os.Symlink(a.Dir+"/w/master", a.dir(t, "b")+"/escape"); err != nil {
		t.Fatal(err)
	}
	a.restore(t, "b", a.take(frozen, "b").ends(t, "").Snapshots[0], "escaped")
	if _, err := os.Readlink(a.dir(t, "escaped") + "/escape"); err != nil {
		t.Error(err)
	}
}

// checkStopped keeps a worker waiting for its repository.
func checkStopped(t *testing.T, a *agent) {
	asked := make(chan struct{}, 1000)
	a.s3.Fail(func(_ http.ResponseWriter, r *http.Request) {
		asked <- struct{}{}
		<-r.Context().Done()
	})
	defer a.s3.Fail(nil)
	s := a.take(volumes.Take{Consistency: volumes.Stopped}, "b2")
	s.ask(t, "0s")
	testenv.Until(t, "the worker asks the repository", func() bool { return len(asked) > 0 })
	worker := a.child(operation.Worker.Name).Pid
	for _, file := range []string{"cmdline", "environ"} {
		if text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", worker, file)); err != nil || bytes.Contains(text, []byte(password)) {
			t.Errorf("the worker's %s: %q, %v", file, text, err)
		}
	}
	a.Run(t, "-v", "b2:/b", a.Image, "true")
	s.ends(t, volumes.InUse)
}
