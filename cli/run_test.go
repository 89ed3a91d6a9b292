package cli_test

// These tests run `mezzo run` against the fake cluster in fake_test.go. In each test, c.play plays the job: see
// fakejob_test.go. execute and executeWith move a trailing --master flag in front of "--", so it is not an argument of the task.

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/mesosjson"
	netrequest "mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli"
	"mezzo/client"
	"mezzo/internal/testenv"
	"mezzo/orchestrator/taskinfo"
)

// oneAgent is a GET_AGENTS response with one agent, host1, that has 2 CPUs and 1 GiB. `mezzo run`
// needs it to find the address from which to read a task's output. c.set replaces AGENT with the
// address of the fake cluster.
const oneAgent = `{"type":"GET_AGENTS","get_agents":{"agents":[{"agent_info":{"hostname":"host1","id":{"value":"a1"}},"active":true,"version":"1","pid":"slave(1)@AGENT",
 "total_resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":2}},{"name":"mem","type":"SCALAR","scalar":{"value":1024}}]}]}}`

// exited returns a function that adds an exit code to a status, as the agent does.
func exited(code int) func(*v1.TaskStatus) {
	return func(s *v1.TaskStatus) { s.Labels = labels.WithExitCode(code) }
}

// jobCluster returns a fake cluster with oneAgent, in which play plays each watch.
func jobCluster(t *testing.T, play func(*fakeJob)) *cluster {
	c := newCluster(t)
	c.set(master.Call_GET_AGENTS, oneAgent)
	c.play = play
	return c
}

// TestRun checks a complete run. The command prints the task's states and all its output, also if the watch breaks, and
// exits with the task's exit code.
func TestRun(t *testing.T) {
	var watches atomic.Int64
	c := jobCluster(t, func(j *fakeJob) {
		j.Notes = []string{"volume data is new"}
		if watches.Add(1) == 1 {
			j.launch().send("starting", func(job *services.OneOff) { job.Message = "pulling app" })
			j.c.write("/sandbox/stdout", "early ")
			j.send("running", nil)
			panic(http.ErrAbortHandler)
		}
		j.AgentID, j.Host, j.Size = "a1", "host1", services.Size{CPUs: 0.5, MemMB: 64}
		j.send("running", nil)
		j.c.write("/sandbox/stdout", "late\n")
		j.c.write("/sandbox/stderr", "oops\n")
		j.send("failed", ended(3, "", "Command exited with status 3"))
	})
	r := c.run("run", "--image=registry:5000/team/app:1", "--", "sh", "-c", "exit 3")
	if r.code != 3 || r.stdout != "early late\n" || !c.submitted.Load().Attached {
		t.Errorf("code %d, stdout %q, stderr:\n%s", r.code, r.stdout, r.stderr)
	}
	for _, line := range []string{
		"oops\n", "volume data is new\n", ": sent to host1 with cpus:0.5 mem:64MiB\n", ": STARTING: pulling app\n", ": RUNNING\n",
		": FAILED: Command exited with status 3\n",
	} {
		if strings.Count(r.stderr, line) != 1 {
			t.Errorf("want %q once in stderr:\n%s", line, r.stderr)
		}
	}
}

// launchedBy returns the task that a cluster with the network shop_default would launch for the arguments of `mezzo run`.
func launchedBy(t *testing.T, args ...string) (*v1.TaskInfo, error) {
	c := jobCluster(t, func(j *fakeJob) { j.launch().send("finished", nil) })
	if r := execute(t, nil, append([]string{"run", "-q", "--master=" + c.addr()}, args...)...); r.err != nil {
		return nil, r.err
	}
	s, problems := c.submitted.Load().Job.AsService(func(name string) bool { return name == "shop_default" })
	size := services.Size{CPULimit: float64(s.Task.Size.CPULimitMilli) / 1000, MemLimitMB: float64(s.Task.Size.MemLimitMB)}
	info, err := taskinfo.Build(taskinfo.Launch{Task: "id", Agent: "a1", Service: s, OneOff: true, Size: size, Secret: taskinfo.Reference})
	return info, errors.Join(problems.Err(), err)
}

// TestRunTaskInfo checks how flags are translated into the launched TaskInfo.
func TestRunTaskInfo(t *testing.T) {
	task, err := launchedBy(t, "--image=busybox:1.36", "--name=web", "--cpus=0.5", "--mem=64MiB", "--cpu-limit=1", "--mem-limit=none",
		"-e", "A=1=2", "-e", "B=", "-e", "A=3", "--user=1000:1000", "-v", "/srv:/data:ro", "-v", "/tmp:/tmp", "--network=host",
		"--cap-add=NET_ADMIN", "--shm-size=1g", "--read-only", "--tmpfs=/a:size=1m,ro", "--uri=http://x/y",
		"--kill-grace=6s", "--timeout=1m", "--health-http=80/live?x=1", "--health-failures=5", "--", "echo", "--cpus", "hi")
	if err != nil {
		t.Fatal(err)
	}
	// The last -e A wins, and the timings of the health check are the defaults.
	want := &v1.TaskInfo{}
	err = mesosjson.Unmarshal([]byte(`{"name":"web","task_id":{"value":"id"},"agent_id":{"value":"a1"},
	 "command":{"shell":false,"user":"1000:1000","arguments":["echo","--cpus","hi"],"uris":[{"value":"http://x/y"}],
	  "environment":{"variables":[{"name":"A","value":"3"},{"name":"B","value":""}]}},
	 "container":{"type":"DOCKER","docker":{"image":"busybox:1.36","force_pull_image":false,"parameters":[
	   {"key":"user","value":"1000:1000"},{"key":"cap-add","value":"NET_ADMIN"},{"key":"read-only","value":"true"},
	   {"key":"shm-size","value":"1g"},{"key":"tmpfs","value":"/a:size=1m,ro"},{"key":"default-workdir","value":"/mnt/mesos/sandbox"}]},
	  "volumes":[{"host_path":"/srv","container_path":"/data","mode":"RO"},{"host_path":"/tmp","container_path":"/tmp","mode":"RW"}]},
	 "health_check":{"type":"HTTP","http":{"port":80,"path":"/live?x=1"},"delay_seconds":0,"interval_seconds":10,"timeout_seconds":20,"grace_period_seconds":10,"consecutive_failures":5},
	 "limits":{"cpus":{"value":1},"mem":{"value":"Infinity"}},"labels":{"labels":[{"key":"mezzo.one_off","value":"true"},
	   {"key":"mezzo.grace_at_limit","value":"true"},{"key":"mezzo.stream","value":"`+labels.Value(task.GetLabels(), labels.Stream)+`"}]},
	 "kill_policy":{"grace_period":{"nanoseconds":6000000000}},"max_completion_time":{"nanoseconds":60000000000}}`), want)
	if err != nil {
		t.Fatal(err)
	}
	if !proto.Equal(task, want) {
		t.Errorf("task\n%v\nwant\n%v", task, want)
	}
}

// TestRunSize checks that the cluster chooses what the user does not name, and that a reservation is also the limit.
func TestRunSize(t *testing.T) {
	for flags, want := range map[string]spec.Size{
		"":                                   {},
		"--cpus=0.5 --mem=64":                {CPUMilli: 500, CPULimitMilli: 500, MemMB: 64, MemLimitMB: 64},
		"--mem-limit=1g --disk=1.5":          {MemLimitMB: 1024, DiskMB: 2},
		"--cpus=2 --cpu-limit=none --gpus=1": {CPUMilli: 2000, Scalars: map[string]int64{"gpus": 1}},
	} {
		c := jobCluster(t, func(j *fakeJob) { j.launch().send("finished", nil) })
		c.run(append(strings.Fields("run --image=x "+flags), "--")...)
		if got := c.submitted.Load().Job.Task.Size; !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, want %+v", flags, got, want)
		}
	}
}

// TestRunPreemptible checks that the master can tell a missing flag from --preemptible=false.
func TestRunPreemptible(t *testing.T) {
	flags := map[string]*bool{"-q": nil, "--preemptible": new(true), "--preemptible=false": new(false)}
	for flag, want := range flags {
		c := jobCluster(t, func(j *fakeJob) { j.launch().send("finished", nil) })
		c.run("run", "--image=x", flag, "--")
		if sub := c.submitted.Load(); sub == nil || !reflect.DeepEqual(sub.Terms.Preemptible, want) {
			t.Errorf("%s: got %+v", flag, sub)
		}
	}
}

// TestNetworkFlags checks what masters and agents read from the task that the flags of `mezzo run` build.
func TestNetworkFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"x":                        "[{mezzo [] false}] [] service= []", // the name of an image must not become an alias
		"--network=host x":         "[] [] service= []",
		"--host-files true":        "[] [] service= []",
		"--network=shop_default x": "[{mezzo/shop_default [] false}] [] service= []",
		"--name=app -p 8080:80 -p 127.0.0.1:1:2/udp x": "[{mezzo [app] false}] [] service= [8080:80 127.0.0.1:1:2/udp]",
		"--service=Web --alias=www x":                  "[{mezzo [web www] false}] [] service=web []",
		"--name=app --network=mezzo/a --network=lab x": "[{mezzo/a [app] false}] [lab] service= []",
		"--network=host -p 80:80 x":                    "need --network mezzo",
		"--network=lab -p 80:80 x":                     "needs a network of the cluster",
		"--network=none --network=mezzo/a x":           "can't be combined",
		"-p 80 x":                                      "such as 8080:80",
		"--alias=a/b x":                                "not a DNS name",
	} {
		var n netrequest.Request
		task, err := launchedBy(t, strings.Fields(flags)...)
		if err == nil {
			n, err = netrequest.OfTask(task, nil)
		}
		var cni []string
		for _, network := range n.CNI {
			cni = append(cni, network.Name)
		}
		got := fmt.Sprintf("%v %v service=%s %v", n.Networks, cni, n.Service, n.Ports)
		if err == nil && got != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %q, %v; want %q", flags, got, err, want)
		}
	}
}

// TestRunExitCodes checks the exit code of `mezzo run` for each kind of end.
// Codes above 128 stand for signals (137 SIGKILL, 139 SIGSEGV, 143 SIGTERM), and 125 means that the
// task could not run. A task that was killed or failed never results in 0, even if its process did.
func TestRunExitCodes(t *testing.T) {
	const none = -1
	for _, tc := range []struct {
		name, state string
		code        int
		reason      string
		want        int
	}{
		{"finished", "finished", 0, "", 0},
		{"non-zero exit", "failed", 7, "", 7},
		{"terminated by a signal", "failed", 139, "", 139},
		{"killed without an exit code", "killed", none, "", 137},
		{"killed by SIGTERM", "killed", 143, "", 143},
		{"memory limit exceeded", "failed", none, "container_limitation_memory", 137},
		{"killed but exited with 0", "killed", 0, "", 137},
		{"failed but exited with 0", "failed", 0, "", 1},
		{"never ran", "failed", none, "container_launch_failed", 125},
		{"no such command", "failed", 127, "container_launch_failed", 127},
		{"refused", "error", none, "", 125},
		{"lost", "gone", none, "", 125},
		{"unknown", "unknown", none, "", 125},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := jobCluster(t, func(j *fakeJob) { j.launch().send(tc.state, ended(tc.code, tc.reason, "")) })
			if r := c.run("run", "--host-files", "--", "true"); r.code != tc.want {
				t.Errorf("exit code %d, want %d: %v\n%s", r.code, tc.want, r.err, r.stderr)
			}
		})
	}
}

// TestRunQuiet checks that --quiet hides progress and an ordinary non-zero exit, but still reports
// other failures.
func TestRunQuiet(t *testing.T) {
	for want, change := range map[string]func(*services.OneOff){
		"":                                  ended(3, "", "Command exited with status 3"),
		": FAILED: no such command\n":       ended(127, "container_launch_failed", "no such command"),
		": FAILED: Memory limit exceeded\n": ended(137, "container_limitation_memory", "Memory limit exceeded"),
	} {
		r := jobCluster(t, func(j *fakeJob) { j.launch().send("failed", change) }).run("run", "-q", "--image=x", "--", "x")
		if !strings.HasSuffix(r.stderr, want) || strings.Count(r.stderr, "\n") != strings.Count(want, "\n") {
			t.Errorf("stderr %q, want only a line with the suffix %q", r.stderr, want)
		}
	}
}

// TestRunStdoutWriteError checks that run kills the task and returns the write error if stdout can't be
// written.
func TestRunStdoutWriteError(t *testing.T) {
	c := jobCluster(t, func(j *fakeJob) {
		j.launch().c.write("/sandbox/stdout", "first\n")
		j.send("running", nil)
		if kill := j.awaitKill(); kill.ID != j.ID {
			t.Errorf("got %v, want a kill of the job", kill)
		}
		j.send("killed", ended(143, "", ""))
	})
	stdout := failingWriter{err: syscall.ENOSPC}
	r := executeWith(t, cli.Deps{Stdout: stdout}, "run", "--host-files", "--", "yes", "--master="+c.addr())
	if r.code != codeNotRun || !errors.Is(r.err, syscall.ENOSPC) || !strings.Contains(r.stderr, ": write output: no space left on device\n") {
		t.Errorf("code %d, %v, stderr:\n%s", r.code, r.err, r.stderr)
	}
}

// TestRunWithoutItsOutput checks that a run fails if it can't get all output, although its task has succeeded.
func TestRunWithoutItsOutput(t *testing.T) {
	for want, refusal := range map[string]*client.Error{
		"no longer has the task's stream": {Status: http.StatusConflict},
		"ann may not":                     {Status: http.StatusForbidden, Message: "ann may not"},
	} {
		c := jobCluster(t, func(j *fakeJob) { j.launch().send("finished", ended(0, "", "")) })
		c.streamRefusal = refusal
		r := c.run("run", "--host-files", "--", "true")
		if text := fmt.Sprint(r.err); r.code != codeNotRun || !strings.Contains(text, "is incomplete") || !strings.Contains(text, want) {
			t.Errorf("code %d, %v; want 125 and %q", r.code, r.err, want)
		}
	}
}

// TestRunDetached checks that --detach prints the task's ID, or its state with -o json, and leaves the task alone.
func TestRunDetached(t *testing.T) {
	c := jobCluster(t, func(j *fakeJob) { j.launch().send("running", nil) })
	r := c.run("run", "--detach", "--name=web", "--host-files", "--", "sleep", "1000")
	if sub := c.submitted.Load(); r.code != 0 || r.stdout != sub.ID+"\n" || !strings.HasPrefix(sub.ID, "web-") || sub.Attached || !sub.UniqueName {
		t.Errorf("code %d, stdout %q, %+v\n%s", r.code, r.stdout, sub, r.stderr)
	}
	r = c.run("run", "--detach", "-o", "json", "--host-files", "--", "sleep", "1000")
	if job := (services.OneOff{}); json.Unmarshal([]byte(r.stdout), &job) != nil || job.State != "running" || len(c.kills) > 0 {
		t.Errorf("unexpected result with -o json: code %d, stdout %q\n%s", r.code, r.stdout, r.stderr)
	}
}

// TestRunInterrupted checks that Ctrl-C results in exit code 130. The first one kills a task that runs with its grace period, and
// the second at once. A job that waits needs only one.
func TestRunInterrupted(t *testing.T) {
	for name, tc := range map[string]struct {
		launched bool
		atOnce   []bool // for each Ctrl-C
		stdout   string
	}{
		"while waiting": {false, []bool{true}, ""},
		"once":          {true, []bool{false}, "up\nbye\n"},
		"twice":         {true, []bool{false, true}, "up\n"},
	} {
		t.Run(name, func(t *testing.T) {
			interrupts := make(chan os.Signal, 1)
			var stdout lockedBuffer
			c := jobCluster(t, func(j *fakeJob) {
				if j.send(services.OneOffWaiting, nil); tc.launched {
					j.launch().c.write("/sandbox/stdout", "up\n")
					j.send("running", nil)
					testenv.Until(t, "the run prints", func() bool { return stdout.String() != "" })
				}
				for _, atOnce := range tc.atOnce {
					interrupts <- interrupt
					if kill := j.awaitKill(); kill.ID != j.ID || (kill.Grace != nil) != atOnce {
						t.Errorf("got %+v, want a kill of the job; at once: %t", kill, atOnce)
					}
				}
				if !slices.Contains(tc.atOnce, true) {
					j.c.write("/sandbox/stdout", "bye\n")
					j.send("killed", ended(143, "", ""))
				}
			})
			r := executeWith(t, cli.Deps{Interrupts: interrupts, Stdout: &stdout}, "run", "--host-files", "--", "true", "--master="+c.addr())
			if r.code != codeInterrupted || stdout.String() != tc.stdout {
				t.Errorf("exit code %d, stdout %q: %v\n%s", r.code, stdout.String(), r.err, r.stderr)
			}
		})
	}
}

// TestRunSubmission checks that a submission whose answer is lost is repeated with the same ID, and that a refusal is reported
// with exit code 125.
func TestRunSubmission(t *testing.T) {
	c := newCluster(t)
	ids := make(chan string, 2)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c.server.Config.Handler.ServeHTTP(httptest.NewRecorder(), r)
		if r.URL.Path != services.OneOffSubmitPath {
			return
		}
		if ids <- c.submitted.Load().ID; len(ids) == 1 {
			panic(http.ErrAbortHandler)
		}
		http.Error(w, `{"problems":[{"message":"there is no secret"}]}`, http.StatusBadRequest)
	}))
	defer front.Close()
	r := execute(t, nil, "run", "--master="+front.Listener.Addr().String(), "busybox")
	if r.code != codeNotRun || !strings.Contains(r.err.Error(), "there is no secret") || len(ids) != 2 {
		t.Fatalf("code %d, %v, %d submissions", r.code, r.err, len(ids))
	}
	if first, second := <-ids, <-ids; first != second {
		t.Errorf("the job was submitted as %v, and then as %v", first, second)
	}
}

// TestRunBadFlags checks the error for each invalid flag value, and that several errors are reported
// together.
func TestRunBadFlags(t *testing.T) {
	for _, tc := range []struct{ flag, want string }{
		{"--cpus=0", `--cpus "0": want a number of CPUs, at least 0.001`},
		{"--cpus=0.0004", "at least 0.001"},
		{"--cpus=many", `--cpus "many": want a number of CPUs`},
		{"--cpus=NaN", "want a number"},
		{"--mem=1B", "want a positive amount"},
		{"--image=/tmp/x.tar", `--image "/tmp/x.tar": want a reference like busybox:1.36, or file:///path`},
		{"--timeout=x", "see `mezzo run --help`"},
		{"--mem=lots", `--mem "lots": want a positive amount`},
		{"--mem=-1", "want a positive amount"},
		{"--mem=64XB", "want a positive amount"},
		{"--disk=x", `--disk "x"`},
		{"--cpu-limit=x", `--cpu-limit "x": want a number of CPUs, at least 0.001; or none`},
		{"--cpus=0.1 --cpu-limit=0.01", "--cpu-limit 0.01 is less than the reserved amount, cpus:0.1"},
		{"--mem=32 --mem-limit=1", "is less than the reserved amount"},
		{"--image=x --ulimit=files", "--ulimit"},
		{"--shm-size=1g", "--shm-size can't be combined with --host-files"},
		{"--env==x", `--env "=x": want KEY=VALUE`},
		{"--volume=/a", `--volume "/a": want /host/path:/container/path`},
		{"--volume=./a:/b", "want /host/path"},
		{"--name=a/b", `--name "a/b"`},
		{"--kill-grace=-1s", "can't be negative"},
		{"--health-delay=-1s", "can't be negative"},
		{"--health-tcp=0", `--health-tcp "0": want a port`},
		{"-di", "--stdin can't be combined with --detach"},
		{"-t", "--tty: this is not a terminal"},
		{"--health-http=x/y", `--health-http "x": want a port`},
	} {
		hostFiles := !strings.HasPrefix(tc.flag, "--image") // exactly one of --image and --host-files is required
		r := execute(t, nil, strings.Fields("run --host-files="+strconv.FormatBool(hostFiles)+" "+tc.flag+" -- true")...)
		if r.code != codeNotRun || !strings.Contains(r.err.Error(), tc.want) {
			t.Errorf("%s: code %d, %v; want an error containing %q", tc.flag, r.code, r.err, tc.want)
		}
	}
	r := execute(t, nil, "run", "--host-files", "--cpus=0", "--env==", "--", "true")
	if lines := strings.Split(r.err.Error(), "\n"); len(lines) != 2 ||
		!slices.ContainsFunc(lines, func(l string) bool { return strings.HasPrefix(l, "--env") }) {
		t.Errorf("got errors %q, want one for --cpus and one for --env", lines)
	}
}

// TestQuietRunReadsNewVolume checks that a backup with a mistyped volume name is not silently empty.
func TestQuietRunReadsNewVolume(t *testing.T) {
	c := jobCluster(t, func(j *fakeJob) {
		j.Notes = []string{"volume shop_dta is new", "volume out is new"}
		j.NewVolumes = []string{"shop_dta", "out"}
		j.launch().send("running", nil)
		j.send("finished", ended(0, "", ""))
	})
	r := c.run("run", "-q", "-v", "shop_dta:/data:ro", "-v", "out:/out", "--image=app", "--", "tar", "cf", "/out/data.tar", "/data")
	if r.code != 0 || r.stderr != "mezzo: volume shop_dta is new\n" {
		t.Errorf("code %d, error %v, stderr:\n%s", r.code, r.err, r.stderr)
	}
}
