package cli_test

// These tests run `mezzo run` against the fake cluster in fake_test.go. In each test, c.script
// plays the master: it sends offers and status updates, and checks the framework's calls.
// s.offer takes an offer ID, CPUs and MiB. s.launch sends a large offer, returns the task that the
// command launches on it, and creates the task's sandbox at /sandbox. execute and executeWith move a
// trailing --master flag in front of "--", so it is not an argument of the task.

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mesosjson"
	"mezzo/cli"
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

// TestRun checks a complete run. The command declines an offer that is too small, launches the task,
// prints its states and all its output, and exits with the task's exit code.
func TestRun(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_AGENTS, oneAgent)
	c.script = func(s *subscription) {
		s.offer("small", 0.1, 1024)
		if d := s.expect(wire.Call_DECLINE).GetDecline(); d.GetOfferIds()[0].GetValue() != "small" {
			t.Errorf("declined %v, want the small offer", d)
		}
		task := s.launch()
		s.update(task.GetTaskId(), v1.TaskState_TASK_STARTING, func(u *v1.TaskStatus) { u.Message = proto.String("pulling app") })
		s.expect(wire.Call_ACKNOWLEDGE)
		c.write("/sandbox/stdout", "early ")
		s.update(task.GetTaskId(), v1.TaskState_TASK_RUNNING, nil)
		s.expect(wire.Call_ACKNOWLEDGE)
		c.write("/sandbox/stdout", "late\n")
		c.write("/sandbox/stderr", "oops\n")
		s.update(task.GetTaskId(), v1.TaskState_TASK_FAILED, func(u *v1.TaskStatus) {
			exited(3)(u)
			u.Message = proto.String("Command exited with status 3")
		})
		s.expect(wire.Call_ACKNOWLEDGE)
		s.expect(wire.Call_TEARDOWN)
	}
	r := c.run("run", "--image=registry:5000/team/app:1", "--cpus=0.5", "--mem=64", "--", "sh", "-c", "exit 3")
	if r.code != 3 || r.stdout != "early late\n" || !strings.Contains(r.stderr, "oops\n") {
		t.Errorf("code %d, stdout %q, stderr:\n%s", r.code, r.stdout, r.stderr)
	}
	for _, line := range []string{
		": sent to host1 with cpus:0.5 mem:64MiB\n", ": STARTING: pulling app\n", ": RUNNING\n", ": FAILED: Command exited with status 3\n",
	} {
		if !strings.Contains(r.stderr, line) {
			t.Errorf("stderr lacks %q:\n%s", line, r.stderr)
		}
	}
}

// TestRunTaskInfo checks how flags are translated into the launched TaskInfo.
func TestRunTaskInfo(t *testing.T) {
	c := newCluster(t)
	launched := make(chan *v1.TaskInfo, 1)
	c.script = func(s *subscription) {
		task := s.launch()
		launched <- task
		s.update(task.GetTaskId(), v1.TaskState_TASK_FINISHED, nil)
	}
	r := c.run("run", "-q", "--image=busybox:1.36", "--name=web", "--cpus=0.5", "--mem=64MiB", "--cpu-limit=1", "--mem-limit=none",
		"-e", "A=1=2", "-e", "B=", "-e", "A=3", "--user=1000:1000", "-v", "/srv:/data:ro", "-v", "/tmp:/tmp",
		"--kill-grace=6s", "--timeout=1m", "--health-http=80/live?x=1", "--health-failures=5", "--", "echo", "--cpus", "hi")
	if r.code != 0 || r.stderr != "" {
		t.Fatalf("code %d: %v\n%s", r.code, r.err, r.stderr)
	}
	task := <-launched
	if !strings.HasPrefix(task.GetTaskId().GetValue(), "web-") {
		t.Errorf("task ID = %q, want web-*", task.GetTaskId().GetValue())
	}
	task.TaskId.Value = proto.String("id") // the real ID has a random suffix
	// The last -e A wins, and the timings of the health check are the defaults.
	want := &v1.TaskInfo{}
	err := mesosjson.Unmarshal([]byte(`{"name":"web","task_id":{"value":"id"},"agent_id":{"value":"a1"},
	 "resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":0.5}},{"name":"mem","type":"SCALAR","scalar":{"value":64}}],
	 "command":{"shell":false,"user":"1000:1000","arguments":["echo","--cpus","hi"],
	  "environment":{"variables":[{"name":"A","value":"3","type":"VALUE"},{"name":"B","value":"","type":"VALUE"}]}},
	 "container":{"type":"DOCKER","docker":{"image":"busybox:1.36","parameters":[{"key":"default-workdir","value":"/mnt/mesos/sandbox"}]},
	  "volumes":[{"host_path":"/srv","container_path":"/data","mode":"RO"},{"host_path":"/tmp","container_path":"/tmp","mode":"RW"}]},
	 "health_check":{"type":"HTTP","http":{"port":80,"path":"/live?x=1"},"delay_seconds":0,"interval_seconds":10,"timeout_seconds":20,"grace_period_seconds":10,"consecutive_failures":5},
 "limits":{"cpus":{"value":1},"mem":{"value":"Infinity"}},
	 "kill_policy":{"grace_period":{"nanoseconds":6000000000}},"max_completion_time":{"nanoseconds":60000000000}}`), want)
	if err != nil {
		t.Fatal(err)
	}
	if !proto.Equal(task, want) {
		t.Errorf("task\n%v\nwant\n%v", task, want)
	}
}

// TestRunExitCodes checks the exit code of `mezzo run` for each kind of terminal status.
// Codes above 128 stand for signals (137 SIGKILL, 139 SIGSEGV, 143 SIGTERM), and 125 means that the
// task could not run. A task that was killed or failed never results in 0, even if its process did.
func TestRunExitCodes(t *testing.T) {
	for _, tc := range []struct {
		name   string
		state  v1.TaskState
		change func(*v1.TaskStatus)
		want   int
	}{
		{"finished", v1.TaskState_TASK_FINISHED, exited(0), 0},
		{"non-zero exit", v1.TaskState_TASK_FAILED, exited(7), 7},
		{"terminated by a signal", v1.TaskState_TASK_FAILED, exited(139), 139},
		{"killed without an exit code", v1.TaskState_TASK_KILLED, nil, 137},
		{"killed by SIGTERM", v1.TaskState_TASK_KILLED, exited(143), 143},
		{"memory limit exceeded", v1.TaskState_TASK_FAILED, func(s *v1.TaskStatus) {
			s.Reason = v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY.Enum()
		}, 137},
		{"killed but exited with 0", v1.TaskState_TASK_KILLED, exited(0), 137},
		{"failed but exited with 0", v1.TaskState_TASK_FAILED, exited(0), 1},
		{"never ran", v1.TaskState_TASK_FAILED, func(s *v1.TaskStatus) { s.Reason = v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED.Enum() }, 125},
		{"no such command", v1.TaskState_TASK_FAILED, func(s *v1.TaskStatus) {
			exited(127)(s)
			s.Reason = v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED.Enum()
		}, 127},
		{"refused", v1.TaskState_TASK_ERROR, nil, 125},
		{"lost", v1.TaskState_TASK_GONE, nil, 125},
		{"dropped", v1.TaskState_TASK_DROPPED, nil, 125},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCluster(t)
			c.set(master.Call_GET_AGENTS, oneAgent)
			c.script = func(s *subscription) { s.update(s.launch().GetTaskId(), tc.state, tc.change) }
			if r := c.run("run", "--host-files", "--", "true"); r.code != tc.want {
				t.Errorf("exit code %d, want %d: %v\n%s", r.code, tc.want, r.err, r.stderr)
			}
		})
	}
}

// TestRunQuiet checks that --quiet hides progress and an ordinary non-zero exit, but still reports
// other failures.
func TestRunQuiet(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*v1.TaskStatus)
		stderr string
	}{
		{"non-zero exit", exited(3), ""},
		{"no such command", func(s *v1.TaskStatus) {
			exited(127)(s)
			s.Reason = v1.TaskStatus_REASON_CONTAINER_LAUNCH_FAILED.Enum()
			s.Message = proto.String("command \"x\" is not in the container")
		}, ": FAILED: command \"x\" is not in the container\n"},
		{"memory limit exceeded", func(s *v1.TaskStatus) {
			exited(137)(s)
			s.Reason = v1.TaskStatus_REASON_CONTAINER_LIMITATION_MEMORY.Enum()
			s.Message = proto.String("Memory limit exceeded")
		}, ": FAILED: Memory limit exceeded\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCluster(t)
			c.set(master.Call_GET_AGENTS, oneAgent)
			c.script = func(s *subscription) { s.update(s.launch().GetTaskId(), v1.TaskState_TASK_FAILED, tc.change) }
			r := c.run("run", "-q", "--image=x", "--", "x")
			if !strings.HasSuffix(r.stderr, tc.stderr) {
				t.Errorf("stderr %q, want the suffix %q", r.stderr, tc.stderr)
			}
			if got, want := strings.Count(r.stderr, "\n"), strings.Count(tc.stderr, "\n"); got != want {
				t.Errorf("stderr %q has %d lines, want %d", r.stderr, got, want)
			}
		})
	}
}

// TestRunRetriesRescindedOffer checks that run revives offers and launches again if the master rescinded the
// offer before it received the ACCEPT.
func TestRunRetriesRescindedOffer(t *testing.T) {
	c := newCluster(t)
	c.script = func(s *subscription) {
		s.update(s.launch().GetTaskId(), v1.TaskState_TASK_DROPPED, func(u *v1.TaskStatus) {
			// An update that the master generates has no UUID and is not acknowledged.
			u.Reason, u.Uuid = v1.TaskStatus_REASON_INVALID_OFFERS.Enum(), nil
		})
		s.expect(wire.Call_REVIVE)
		s.update(s.launch().GetTaskId(), v1.TaskState_TASK_FINISHED, nil)
	}
	if r := c.run("run", "--host-files", "--", "true"); r.code != 0 {
		t.Errorf("exit code %d\n%s", r.code, r.stderr)
	}
}

// TestRunStdoutWriteError checks that run kills the task and returns the write error if stdout can't be
// written.
func TestRunStdoutWriteError(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_AGENTS, oneAgent)
	c.script = func(s *subscription) {
		task := s.launch()
		c.write("/sandbox/stdout", "first\n")
		s.update(task.GetTaskId(), v1.TaskState_TASK_RUNNING, nil)
		call := s.nextCall()
		for call != nil && call.GetType() != wire.Call_KILL {
			call = s.nextCall() // skips the acknowledgement
		}
		if call.GetKill().GetTaskId().GetValue() != task.GetTaskId().GetValue() {
			t.Errorf("got %v, want KILL of the launched task", call)
		}
		s.update(task.GetTaskId(), v1.TaskState_TASK_KILLED, exited(143))
	}
	stdout := failingWriter{err: syscall.ENOSPC}
	r := executeWith(t, cli.Deps{Stdout: stdout}, "run", "--host-files", "--", "yes", "--master="+c.addr())
	if r.code != codeNotRun || !errors.Is(r.err, syscall.ENOSPC) || !strings.Contains(r.stderr, ": write output: no space left on device\n") {
		t.Errorf("code %d, %v, stderr:\n%s", r.code, r.err, r.stderr)
	}
}

// TestRunDetached checks that --detach prints the task's ID, or its status with -o json, and leaves
// the task running.
func TestRunDetached(t *testing.T) {
	c := newCluster(t)
	c.script = func(s *subscription) {
		s.update(s.launch().GetTaskId(), v1.TaskState_TASK_RUNNING, nil)
	}
	r := c.run("run", "--detach", "--name=web", "--host-files", "--", "sleep", "1000")
	if r.code != 0 || !strings.HasPrefix(r.stdout, "web-") {
		t.Errorf("code %d, stdout %q\n%s", r.code, r.stdout, r.stderr)
	}
	close(c.schedulerCalls)
	for call := range c.schedulerCalls {
		if call.GetType() == wire.Call_TEARDOWN || call.GetType() == wire.Call_KILL {
			t.Errorf("unexpected call in a detached run: %v", call)
		}
	}

	// Repeat with -o json, on a new cluster.
	script := c.script
	c = newCluster(t)
	c.script = script
	r = c.run("run", "--detach", "-o", "json", "--host-files", "--", "sleep", "1000")
	if status := (&v1.TaskStatus{}); mesosjson.Unmarshal([]byte(r.stdout), status) != nil || status.GetState() != v1.TaskState_TASK_RUNNING {
		t.Errorf("unexpected result with -o json: code %d, stdout %q\n%s", r.code, r.stdout, r.stderr)
	}
}

// TestRunInterrupted checks that Ctrl-C results in exit code 130. Before the launch it tears the
// framework down. After the launch, the first Ctrl-C kills the task and the second tears the
// framework down.
func TestRunInterrupted(t *testing.T) {
	t.Run("while waiting", func(t *testing.T) {
		c := newCluster(t)
		interrupts := make(chan os.Signal, 1)
		c.script = func(s *subscription) {
			s.offer("small", 0.001, 1)
			s.expect(wire.Call_DECLINE) // the client can tear down only once it has handled SUBSCRIBED
			interrupts <- interrupt
			s.expect(wire.Call_TEARDOWN)
		}
		if r := execute(t, interrupts, "run", "--host-files", "--", "true", "--master="+c.addr()); r.code != codeInterrupted {
			t.Errorf("exit code %d: %v\n%s", r.code, r.err, r.stderr)
		}
	})
	t.Run("once", func(t *testing.T) {
		c := newCluster(t)
		c.set(master.Call_GET_AGENTS, oneAgent)
		interrupts := make(chan os.Signal, 1)
		c.script = func(s *subscription) {
			task := s.launch()
			s.update(task.GetTaskId(), v1.TaskState_TASK_RUNNING, nil)
			s.expect(wire.Call_ACKNOWLEDGE)
			interrupts <- interrupt
			if k := s.expect(wire.Call_KILL).GetKill(); k.GetTaskId().GetValue() != task.GetTaskId().GetValue() {
				t.Errorf("got %v, want KILL of the launched task", k)
			}
			c.write("/sandbox/stdout", "bye\n")
			s.update(task.GetTaskId(), v1.TaskState_TASK_KILLED, exited(143))
		}
		r := execute(t, interrupts, "run", "--host-files", "--", "true", "--master="+c.addr())
		if r.code != codeInterrupted || r.stdout != "bye\n" {
			t.Errorf("exit code %d, stdout %q: %v\n%s", r.code, r.stdout, r.err, r.stderr)
		}
	})
	t.Run("twice", func(t *testing.T) {
		c := newCluster(t)
		interrupts := make(chan os.Signal, 1)
		c.script = func(s *subscription) {
			s.launch()
			interrupts <- interrupt
			s.expect(wire.Call_KILL)
			interrupts <- interrupt
			s.expect(wire.Call_TEARDOWN)
		}
		if r := execute(t, interrupts, "run", "--host-files", "--", "true", "--master="+c.addr()); r.code != codeInterrupted {
			t.Errorf("exit code %d: %v\n%s", r.code, r.err, r.stderr)
		}
	})
}

// TestRunRefused checks that an ERROR event from the master is reported, with exit code 125.
func TestRunRefused(t *testing.T) {
	c := newCluster(t)
	c.script = func(s *subscription) {
		s.send(&wire.Event{Type: wire.Event_ERROR.Enum(), Error: &wire.Event_Error{Message: proto.String("role \"x y\" has a blank")}})
	}
	r := c.run("run", "--role=x y", "--host-files", "--", "true")
	if r.code != codeNotRun || !strings.Contains(r.err.Error(), `role "x y" has a blank`) {
		t.Errorf("code %d, %v", r.code, r.err)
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
		{"--mem=", "want a positive amount"},
		{"--mem=64XB", "want a positive amount"},
		{"--disk=x", `--disk "x"`},
		{"--cpu-limit=x", `--cpu-limit "x": want a number of CPUs, at least 0.001; or none`},
		{"--cpu-limit=0.01", "--cpu-limit 0.01 is less than the reserved amount, cpus:0.1"},
		{"--mem-limit=1", "is less than the reserved amount"},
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
		r := execute(t, nil, "run", "--host-files="+strconv.FormatBool(hostFiles), tc.flag, "--", "true")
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
