package docker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// framework is a minimal scheduler that runs one task at a time.
type framework struct {
	t       *testing.T
	cluster *native.Cluster
	client  *schedulertest.Recorder
	name    string // prefix of the task IDs
	n       int    // number of tasks so far
}

// subscribe connects a framework with the given principal and the role "web" to c. The framework
// runs until the test ends.
func subscribe(t *testing.T, c *native.Cluster, principal string) *framework {
	t.Helper()
	return subscribeWith(t, c, principal, "root", nil)
}

// subscribeWith is like subscribe, for a framework with this user that logs in unless login is nil.
func subscribeWith(t *testing.T, c *native.Cluster, principal, user string, login *v1.Credential) *framework {
	t.Helper()
	info := schedulertest.Info("docker "+principal, v1.FrameworkInfo_Capability_MULTI_ROLE)
	info.User, info.Principal, info.Roles = &user, &principal, []string{"web"}
	client := schedulertest.New(t, c.Master, scheduler.Config{Credential: login, Framework: info})
	return &framework{t: t, cluster: c, client: schedulertest.Record(t, client), name: strings.ReplaceAll(principal, " ", "-")}
}

// run launches a task that executes script, and returns its terminal status and its stdout.
// container is a ContainerInfo in protobuf text format, in which IMAGE stands for the cluster's
// busybox image. If onRunning is not nil, it is called with the TASK_RUNNING update.
func (f *framework) run(container, script string, onRunning func(*v1.TaskStatus)) (*v1.TaskStatus, string) {
	f.t.Helper()
	return f.runCommand(container, &v1.CommandInfo{Shell: proto.Bool(true), Value: &script}, onRunning)
}

// runCommand is like run, but takes any command.
func (f *framework) runCommand(container string, command *v1.CommandInfo, onRunning func(*v1.TaskStatus)) (*v1.TaskStatus, string) {
	f.t.Helper()
	info := &v1.TaskInfo{Command: command, Container: &v1.ContainerInfo{}}
	if err := prototext.Unmarshal([]byte(strings.ReplaceAll(container, "IMAGE", f.cluster.Image)), info.Container); err != nil {
		f.t.Fatal(err)
	}
	f.n++
	id := fmt.Sprintf("%s-%d", f.name, f.n)
	info.Name, info.TaskId = &id, &v1.TaskID{Value: &id}
	o := f.client.AwaitOffer(f.t, func(o *v1.Offer) (fits bool) {
		info.Resources, fits = scheduler.Take(o, map[string]float64{"cpus": 0.1, "mem": 64, "disk": 64})
		return fits
	})
	info.AgentId = o.GetAgentId()
	f.client.Perform(f.t, []*v1.Offer{o}, schedulertest.Launch(info))
	if s := f.client.AwaitFirst(f.t, id, v1.TaskState_TASK_RUNNING); onRunning != nil && s.GetState() == v1.TaskState_TASK_RUNNING {
		onRunning(s)
	}
	s := f.client.AwaitFirst(f.t, id, untilEnd)
	if cameTooLate(s) {
		return f.runCommand(container, command, onRunning)
	}
	return s, f.output(id)
}

// cameTooLate reports whether the master had rescinded the offer of a launch. A framework holds its offers while a task runs, and
// the master may take them back at any moment, so each launch must be ready to try again.
func cameTooLate(s *v1.TaskStatus) bool { return s.GetReason() == v1.TaskStatus_REASON_INVALID_OFFERS }

// output returns the stdout file from the task's sandbox, or "" if the file does not exist.
func (f *framework) output(task string) string {
	f.t.Helper()
	// native.Start puts the work directory of the agent in w/agent0.
	found, err := filepath.Glob(filepath.Join(f.cluster.Dir, "w", "agent0",
		"slaves", "*", "frameworks", "*", "executors", task, "runs", "latest", "stdout"))
	if err != nil || len(found) != 1 {
		return ""
	}
	text, err := os.ReadFile(found[0])
	if err != nil {
		f.t.Fatal(err)
	}
	return string(text)
}

// TestContainers checks that the ContainerInfos that real frameworks send have the same effect as
// with Docker, and that unsupported ones are rejected with a helpful message. Each task prints what
// it observes inside its container.
//
// The subtests must run in order because they share the named volume "opensearch".
func TestContainers(t *testing.T) {
	testenv.Story(t)
	// native.Start runs a master and an agent on this machine.
	c := native.Start(t)
	f := subscribe(t, c, "me")
	for _, row := range []struct {
		name, container, script string
		state                   v1.TaskState
		want                    string // substring of stdout, or of the status message if the task did not finish
	}{
		// What the framework mesos-compose sends. The task also writes a file for the next case.
		{"mesos-compose", `type: DOCKER
			volumes { container_path: "/data" mode: RW source { type: DOCKER_VOLUME docker_volume { name: "opensearch" driver: "local" } } }
			docker { image: "IMAGE" network: HOST privileged: false
				parameters { key: "volume-driver" value: "local" } parameters { key: "ulimit" value: "core=0:0" } parameters { key: "ulimit" value: "nofile=1024:1024" } }
			network_infos { name: "default" } linux_info { }`,
			"ulimit -c; ulimit -n; echo kept > /data/file", v1.TaskState_TASK_FINISHED, "0\n1024\n"},
		{"named volume persists", `type: DOCKER docker { image: "IMAGE" parameters { key: "volume" value: "opensearch:/data:ro" } }`,
			"cat /data/file; touch /data/x 2>/dev/null || echo read-only", v1.TaskState_TASK_FINISHED, "kept\nread-only\n"},
		// Each command prints the effect of one option; df prints the two sizes of 1m in KiB.
		{"options", `type: DOCKER docker { image: "IMAGE"
			parameters { key: "hostname" value: "web" } parameters { key: "add-host" value: "db:10.0.0.7" } parameters { key: "shm-size" value: "1m" }
			parameters { key: "tmpfs" value: "/scratch:size=1m" } parameters { key: "env" value: "COLOR=blue" } parameters { key: "workdir" value: "/bin" }
			parameters { key: "read-only" value: "true" } parameters { key: "log-driver" value: "json-file" } parameters { key: "rm" value: "true" } }`,
			"hostname; grep db /etc/hosts; df -k /dev/shm /scratch | awk 'NR>1 {print $2}'; echo $COLOR; pwd; touch /x 2>/dev/null || echo read-only",
			v1.TaskState_TASK_FINISHED, "web\n10.0.0.7\tdb\n1024\n1024\nblue\n/bin\nread-only\n"},
		{"no network", `type: DOCKER docker { image: "IMAGE" network: NONE }`, "ls /sys/class/net", v1.TaskState_TASK_FINISHED, "lo\n"},
		// The remaining cases must be rejected. Airflow's provider asks for a privileged container.
		{"Airflow's provider", `type: DOCKER docker { image: "IMAGE" network: HOST privileged: true }`,
			"true", v1.TaskState_TASK_ERROR, "--allow_privileged"},
		{"an unknown option", `type: DOCKER docker { image: "IMAGE" parameters { key: "ulimits" value: "x" } }`,
			"true", v1.TaskState_TASK_ERROR, "did you mean ulimit?"},
		{"a mapped port", `type: DOCKER docker { image: "IMAGE" network: HOST port_mappings { host_port: 31000 container_port: 80 } }`,
			"true", v1.TaskState_TASK_ERROR, "ask for the network BRIDGE"},
	} {
		t.Run(row.name, func(t *testing.T) {
			status, out := f.run(row.container, row.script, nil)
			got := out
			if status.GetState() != v1.TaskState_TASK_FINISHED {
				got = status.GetMessage()
			}
			if status.GetState() != row.state || !strings.Contains(got, row.want) {
				t.Errorf("%v, output %q; want %s, %q", status, out, row.state, row.want)
			}
		})
	}

	// Killing the task must send the configured signal instead of SIGTERM.
	t.Run("stop signal", func(t *testing.T) {
		status, out := f.run(`type: DOCKER docker { image: "IMAGE" parameters { key: "stop-signal" value: "SIGUSR1" } }`,
			"trap 'echo got-usr1; exit 0' USR1; trap '' TERM; echo up; while :; do sleep 0.1; done", func(s *v1.TaskStatus) {
				testenv.Until(t, "the task has set its traps", func() bool { return f.output(s.GetTaskId().GetValue()) != "" })
				if err := f.client.Kill(t.Context(), s.GetTaskId(), s.GetAgentId(), nil); err != nil {
					t.Error(err)
				}
			})
		if out != "up\ngot-usr1\n" {
			t.Errorf("%v, output %q; want the output of the SIGUSR1 trap", status, out)
		}
	})

	// A named volume cannot be removed while it is in use. After its removal, the same name yields
	// an empty volume.
	t.Run("volumes", func(t *testing.T) {
		command := func(args ...string) string {
			t.Helper()
			out, err := c.Command(context.Background(), args[0], args[1:]...).CombinedOutput()
			if err != nil {
				t.Errorf("mezzo %q: %v, %s", args, err, out)
			}
			return string(out)
		}
		rm := []string{"volumes", "rm", "", "opensearch", "--role=web", "--login=me"} // rm[2] will be the agent ID
		f.run(`type: DOCKER docker { image: "IMAGE" parameters { key: "volume" value: "opensearch:/data" } }`,
			"sleep 1000", func(s *v1.TaskStatus) {
				rm[2] = s.GetAgentId().GetValue()
				if list := command("volumes", "--all"); !strings.Contains(list, s.GetTaskId().GetValue()) {
					t.Errorf("the list of volumes does not name the task:\n%s", list)
				}
				if out, err := c.Command(t.Context(), rm[0], rm[1:]...).CombinedOutput(); err == nil ||
					!strings.Contains(string(out), "is used by "+s.GetTaskId().GetValue()) {
					t.Errorf("removing a volume that is in use: %v, %s", err, out)
				}
				if err := f.client.Kill(t.Context(), s.GetTaskId(), s.GetAgentId(), nil); err != nil {
					t.Error(err)
				}
			})
		command(rm...)
		if list := command("volumes", "--all"); strings.Contains(list, "opensearch") {
			t.Errorf("the volume is still listed after its removal:\n%s", list)
		}
		if status, out := f.run(`type: DOCKER docker { image: "IMAGE" parameters { key: "volume" value: "opensearch:/data" } }`,
			"ls -A /data; echo end", nil); out != "end\n" {
			t.Errorf("%v, output %q; want an empty volume", status, out)
		}
	})

	// Named volumes are per principal: another principal gets an empty volume for the same name.
	t.Run("another principal's volume", func(t *testing.T) {
		if status, out := f.run(`type: DOCKER docker { image: "IMAGE" parameters { key: "volume" value: "opensearch:/data" } }`,
			"touch /data/private; ls -A /data", nil); out != "private\n" {
			t.Fatalf("%v, output %q; want only the new file", status, out)
		}
		f.client.Stop() // release the offers for the next framework
		other := subscribe(t, c, "somebody else")
		status, out := other.run(`type: DOCKER docker { image: "IMAGE" parameters { key: "volume" value: "opensearch:/data" } }`,
			"ls -A /data; echo end", nil)
		if out != "end\n" {
			t.Errorf("%v, output %q; want an empty volume", status, out)
		}
		// The volume must not be reachable through a host path either.
		path := filepath.Join(c.Dir, "w", "agent0", "volumes", "named")
		status, out = other.run(fmt.Sprintf(`type: DOCKER docker { image: "IMAGE" parameters { key: "volume" value: "%s:/data" } }`, path),
			"ls -AR /data", nil)
		if status.GetState() == v1.TaskState_TASK_FINISHED {
			t.Errorf("%v, output %q; want the task to fail", status, out)
		}
		// Mounting the parent directory is allowed, but "named" must show no content.
		status, out = other.run(fmt.Sprintf(`type: DOCKER docker { image: "IMAGE" parameters { key: "volume" value: "%s:/data" } }`,
			filepath.Dir(path)), "ls -A /data/named; echo end", nil)
		if out != "end\n" {
			t.Errorf("%v, output %q; want no volumes to be visible", status, out)
		}
	})
}
