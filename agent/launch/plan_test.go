package launch

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/mesos/secrets"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
	"mezzo/isolator"
)

// TestPlans checks that a task or executor is translated into exactly the expected container, or is
// rejected with an error that names the field. It runs the scripts in testdata. The input of each
// command is a message in protobuf text format:
//
//	framework  a FrameworkInfo, merged into the one that later commands use
//	executor   an ExecutorInfo
//	grouped    the TaskInfo of a task in a group
//	plan       the TaskInfo of a command task
//
// The argument "env" adds the labels and the environment to the output, "privileged" stands for the
// agent's --allow_privileged, and "library" is the path of the agent's libmesos.so.
func TestPlans(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		framework := &v1.FrameworkInfo{Id: &v1.FrameworkID{Value: proto.String("f1")}}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "framework":
				mergeInput(t, d, framework)
				return ""
			case "executor":
				info := &v1.ExecutorInfo{ExecutorId: &v1.ExecutorID{Value: proto.String("e1")}}
				mergeInput(t, d, info)
				p, err := NewExecutor(Executor{
					Container: "c1", Agent: "a1", Endpoint: "10.0.0.1:5051", Framework: framework, Info: info, Sandbox: "/work/c1",
					Times:        Times{Recovery: 15 * time.Minute, SubscriptionBackoffMax: 2 * time.Second, ShutdownGrace: 5 * time.Second},
					LibmesosPath: stringArg(t, d, "library"),
				})
				if err != nil {
					return fmt.Sprintf("error: %v\n", err)
				}
				return formatPlan(p, true)
			case "grouped":
				info := &v1.TaskInfo{TaskId: &v1.TaskID{Value: proto.String("t1")}}
				mergeInput(t, d, info)
				p, err := New(Task{
					Container: "c1", Agent: "a1", Endpoint: "10.0.0.1:5051", Framework: framework, Info: info,
					Sandbox: "/work/p1/tasks/t1", Executor: "e1", GroupSandbox: "/work/p1",
				})
				if err != nil {
					return fmt.Sprintf("error: %v\n", err)
				}
				return formatPlan(p, d.HasArg("env")) + fmt.Sprintf("in parent %q\n", p.ParentDirs)
			case "plan":
				info := &v1.TaskInfo{TaskId: &v1.TaskID{Value: proto.String("t1")}}
				mergeInput(t, d, info)
				p, err := New(Task{
					Container: "c1", Agent: "a1", Endpoint: "10.0.0.1:5051",
					Framework: framework, Info: info, Sandbox: "/work/c1",
					NamedVolumesDir: "/volumes/me", LibmesosPath: stringArg(t, d, "library"),
					Permit: Permit{Privileged: d.HasArg("privileged"), Rlimits: map[string]uint64{"RLIMIT_NOFILE": 4096, "RLIMIT_MEMLOCK": 8192}},
				})
				if err != nil {
					return fmt.Sprintf("error: %v\n", err)
				}
				return Describe(info) + "\n" + formatPlan(p, d.HasArg("env"))
			}
			d.Fatalf(t, "unknown command")
			return ""
		})
	})
}

// stringArg returns the value of a command's argument, or "" if it is absent.
func stringArg(t *testing.T, d *datadriven.TestData, name string) (value string) {
	d.MaybeScanArgs(t, name, &value)
	return value
}

// mergeInput parses the command's input and merges it into m.
func mergeInput(t *testing.T, d *datadriven.TestData, m proto.Message) {
	t.Helper()
	fresh := m.ProtoReflect().New().Interface()
	if err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(d.Input), fresh); err != nil {
		d.Fatalf(t, "%v", err)
	}
	proto.Merge(m, fresh)
}

// formatPlan formats p as script output. If env is true, it includes the labels and the environment.
// Limits appear as request/limit, in thousandths of a CPU and in bytes; -1 means unlimited.
func formatPlan(p Plan, env bool) string {
	var out strings.Builder
	s := p.Spec
	fmt.Fprintf(&out, "run shell=%v value=%q args=%q image=%q\n", s.Shell, s.Value, s.Args, s.Image)
	if s.AlwaysPull {
		out.WriteString("pull always\n")
	}
	fmt.Fprintf(&out, "limits cpu %d/%d mem %d/%d revocable=%v\n",
		s.Limits.CPURequestMilli, s.Limits.CPULimitMilli, s.Limits.MemRequestBytes, s.Limits.MemLimitBytes, s.Limits.Revocable)
	if l := s.Limits; l.SwapLimitBytes != 0 || l.PidsLimit != 0 {
		fmt.Fprintf(&out, "swap %d pids %d\n", l.SwapLimitBytes, l.PidsLimit)
	}
	if s.WorkingDir != "" || s.StopSignal != 0 || p.StopTimeout != nil {
		fmt.Fprintf(&out, "workdir=%q stop-signal=%d stop-timeout=%v\n", s.WorkingDir, s.StopSignal, p.StopTimeout)
	}
	if s.User != "" || s.Hostname != "" || len(s.Capabilities) > 0 {
		fmt.Fprintf(&out, "user=%q hostname=%q capabilities=%q\n", s.User, s.Hostname, s.Capabilities)
	}
	if n := s.Network; n != nil {
		fmt.Fprintf(&out, "network of %s (%s) as %s: %v", n.Owner, n.Holder, n.Hostname, n.Request.Networks)
		for _, c := range n.Request.CNI {
			fmt.Fprintf(&out, " CNI %s %v", c.Name, c.Ports)
		}
		fmt.Fprintf(&out, " ports %v; users of %q\n", n.Request.Ports, s.Tenant)
	}
	if s.TTY != nil {
		fmt.Fprintf(&out, "terminal %dx%d\n", s.TTY.Columns, s.TTY.Rows)
	}
	if set := fmt.Sprintf("%+v", s.Settings); set != fmt.Sprintf("%+v", containerizer.Settings{}) { // any setting is non-zero
		out.WriteString("settings " + formatSettings(s.Settings) + "\n")
	}
	for _, m := range s.Mounts {
		fmt.Fprintf(&out, "mount %s at %s ro=%v", m.Source, m.Target, m.ReadOnly)
		if m.Subpath != "" {
			fmt.Fprintf(&out, " subpath=%s", m.Subpath)
		}
		if m.CreateSource {
			fmt.Fprintf(&out, " created, filled from the image: %v", m.CopyFromImage)
		}
		out.WriteString("\n")
	}
	for _, d := range p.Dirs {
		fmt.Fprintf(&out, "make %s\n", d)
	}
	if env {
		fmt.Fprintf(&out, "id %s sandbox %s labels %v\n%s\n", s.ID, s.Sandbox, s.Labels, strings.Join(s.Env, "\n"))
		if len(s.BaseEnv) > 0 {
			fmt.Fprintf(&out, "base env %s\n", s.BaseEnv)
		}
	}
	return out.String()
}

// formatSettings encodes s as JSON.
func formatSettings(s containerizer.Settings) string {
	b, err := json.Marshal(s)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// FuzzVolume checks that every accepted volume has clean absolute paths, is not mounted at / or in
// /proc, and does not escape the sandbox if its host path is relative.
func FuzzVolume(f *testing.F) {
	for _, p := range [][2]string{
		{"/data", "/srv"}, {"data", "data"}, {"..", "a/../../b"}, {"/a/../proc", "/.."}, {"", ""}, {"/", "."}, {"a\x00", "//x"},
	} {
		f.Add(p[0], p[1], true)
	}
	f.Fuzz(func(t *testing.T, containerPath, hostPath string, withImage bool) {
		p := Plan{Spec: containerizer.Spec{Sandbox: "/work/c1"}}
		if withImage {
			p.Spec.Image = "i"
		}
		m, err := p.volumeMount(&v1.Volume{ContainerPath: &containerPath, HostPath: &hostPath, Mode: v1.Volume_RW.Enum()})
		if err != nil {
			if !errors.Is(err, errs.Invalid) {
				t.Fatalf("got %v, want errs.Invalid", err)
			}
			return
		}
		for _, p := range []string{m.Source, m.Target} {
			if !path.IsAbs(p) || path.Clean(p) != p || strings.ContainsRune(p, 0) {
				t.Fatalf("unsafe path %q from container_path %q and host_path %q", p, containerPath, hostPath)
			}
		}
		if m.Target == "/" {
			t.Fatalf("container_path %q is mounted at /", containerPath)
		}
		if strings.HasPrefix(m.Target+"/", "/proc/") {
			t.Fatalf("target %q is in /proc", m.Target)
		}
		if !path.IsAbs(hostPath) && !strings.HasPrefix(m.Source, "/work/c1/") {
			t.Fatalf("host_path %q with source %q escapes the sandbox", hostPath, m.Source)
		}
	})
}

// TestSecrets checks that a container receives the secret values that came with its task, as
// variables and as files. It also checks the handling of missing values, and that an error does not
// leak a value.
func TestSecrets(t *testing.T) {
	info := &v1.TaskInfo{}
	err := prototext.Unmarshal([]byte(`
		name: "t" task_id { value: "t1" } agent_id { value: "a1" }
		command { value: "x" environment {
			variables { name: "OWN" type: SECRET secret { type: VALUE value { data: "one" } } }
			variables { name: "DB" type: SECRET secret { type: REFERENCE reference { name: "db" } } } } }
		container { type: MESOS
			volumes { container_path: "keys/db" mode: RW source { type: SECRET secret { type: REFERENCE reference { name: "db" } } } } }`), info)
	if err != nil {
		t.Fatal(err)
	}

	// Withhold moves the inline value of OWN into values. The reference "db" is still unresolved.
	values := secrets.Values{}
	values.Withhold(info, "task t1")
	framework := &v1.FrameworkInfo{Id: &v1.FrameworkID{Value: proto.String("f1")}}
	task := Task{Container: "c1", Agent: "a1", Framework: framework, Info: info, Sandbox: "/work/c1", Secrets: values}
	if _, err := New(task); !errors.Is(err, errs.Unsupported) || !strings.Contains(err.Error(), `volumes[0] at "keys/db": only masters know`) {
		t.Errorf("unresolved secret reference: got %v, want errs.Unsupported", err)
	}

	// Resolve "db", as the master would. Both the variable DB and the volume refer to it.
	dbKey := secrets.Key(info.Command.Environment.Variables[1].Secret)
	values[dbKey] = []byte("two")
	p, err := New(task)
	if err != nil || !slices.Contains(p.Spec.Env, "OWN=one") || !slices.Contains(p.Spec.Env, "DB=two") || p.SecretsLost {
		t.Fatalf("got environment %v, error %v; want OWN=one and DB=two", p.Spec.Env, err)
	}
	// Mounts[0] is the private /tmp of a container without an image.
	if m := p.Spec.Mounts[1]; m.Target != "/work/c1/keys/db" || string(m.Content) != "two" || !m.Secret || !m.ReadOnly {
		t.Errorf("wrong mount for the secret volume: %+v", m)
	}

	// nil means that the values were lost in an agent restart.
	task.Secrets = nil
	if p, err := New(task); err != nil || !p.SecretsLost {
		t.Errorf("without values: got error %v, SecretsLost %v; want nil, true", err, p.SecretsLost)
	}

	// A NUL makes the value invalid for a variable. The error must not quote it.
	values[dbKey] = []byte("hunter\x00")
	task.Secrets = values
	if _, err := New(task); !errors.Is(err, errs.Invalid) || strings.Contains(err.Error(), "hunter") {
		t.Errorf("a variable with a NUL: got %v, want errs.Invalid without the value", err)
	}
}

// TestNestedDockerSharesPids checks that a nested DOCKER container without resources gets no process limit of its own.
func TestNestedDockerSharesPids(t *testing.T) {
	p, err := NewNested(Nested{Name: "n", Parent: "c", Sandbox: "/sandbox", Container: &v1.ContainerInfo{
		Type: v1.ContainerInfo_DOCKER.Enum(), Docker: &v1.ContainerInfo_DockerInfo{Image: new("alpine")},
	}})
	if err != nil || p.Spec.Limits.PidsLimit != isolator.Unlimited {
		t.Errorf("PidsLimit = %d, %v; want no limit", p.Spec.Limits.PidsLimit, err)
	}
}
