package hostile

import (
	"archive/tar"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/images/imagetest"
)

// testTasks launches tasks that cannot start or that misbehave. It checks that each reaches the
// expected terminal state with a useful message, and that the cluster still works afterwards. It is
// part of TestCluster.
func testTasks(t *testing.T, c *cluster) {
	f := subscribe(t, c.Master, nil)
	defer f.teardown(t)
	for _, list := range [][]taskCase{commandCases(c), imageCases(t, c), userCases(c), environmentCases(c), volumeCases(t, c)} {
		for _, tc := range list {
			completed := false
			ok := t.Run(tc.name, func(t *testing.T) {
				f.t = t // report failures to this subtest
				f.revive()
				o := f.awaitFullOffer(hosts[0])
				task := commandTask(o, "task", "exit 0", "cpus:1;mem:32")
				if tc.image != "" {
					task.Container = container(tc.image)
				}
				tc.mutate(task)
				f.accept([]*v1.Offer{o}, task)
				s := f.awaitTerminal("task")
				message := s.GetMessage()
				tooLong := len(message) > 3000 // huge input must not be echoed in full
				unexplained := tc.state == failed && message == ""
				if tc.wantMessage == unmappable && s.GetState() == finished {
					tc.state, tc.wantMessage = finished, ""
				}
				if s.GetState() != tc.state || !strings.Contains(message, tc.wantMessage) || tooLong || unexplained {
					t.Errorf("status %.3000v, want %v and %q", s, tc.state, tc.wantMessage)
				}
				f.suppress() // checkHealthy's framework needs the whole agent
				c.checkHealthy(t)
				checkValidJSON(t, c.Master)
				completed = true
			})
			if !ok && !completed {
				return // the subtest aborted before cleaning up, so later cases would fail too
			}
		}
	}
}

// taskCase describes a task and its expected terminal status. mutate modifies a valid task that runs
// "exit 0". wantMessage is a substring of the status message.
type taskCase struct {
	name        string
	image       string // usually the cluster's busybox image; if empty, the task runs on the host's file system
	mutate      func(*v1.TaskInfo)
	state       v1.TaskState
	wantMessage string
}

// Short names for the terminal states in the tables below.
const (
	finished = v1.TaskState_TASK_FINISHED
	failed   = v1.TaskState_TASK_FAILED
	rejected = v1.TaskState_TASK_ERROR // the task failed validation
)

// unmappable is the message for a volume that can't be mounted in a user namespace. That depends on
// the machine's file systems, so a task that expects it may also finish.
const unmappable = "does not support idmapped mounts"

// container returns a MESOS container with the given image, or without one if image is empty.
func container(image string) *v1.ContainerInfo {
	c := &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), Mesos: &v1.ContainerInfo_MesosInfo{}}
	if image != "" {
		c.Mesos.Image = &v1.Image{Type: v1.Image_DOCKER.Enum(), Docker: &v1.Image_Docker{Name: &image}}
	}
	return c
}

// shell returns a mutation that makes a task run script in a shell.
func shell(script string) func(*v1.TaskInfo) {
	return func(t *v1.TaskInfo) { t.Command.Value = &script }
}

// argv returns a mutation that makes a task run a program without a shell.
func argv(words ...string) func(*v1.TaskInfo) {
	return func(t *v1.TaskInfo) {
		t.Command.Shell = proto.Bool(false)
		t.Command.Value = &words[0]
		t.Command.Arguments = words
	}
}

// commandCases covers commands that cannot start or that misbehave, and extreme timeouts and limits.
func commandCases(c *cluster) []taskCase {
	return []taskCase{
		{"no such command", "", argv("no-such-program"), failed, `"no-such-program"`},
		{"no such command in an image", c.Image, argv("/no/such/program"), failed, `"/no/such/program"`},
		{"no such command in a shell", c.Image, shell("no-such-program"), failed, "status 127"},
		{"not executable", "", argv("/etc/passwd"), failed, `"/etc/passwd"`},
		{"a directory", c.Image, argv("/etc"), failed, `"/etc"`},
		// busybox.tar is the image archive that native.Start wrote.
		{"not a program", "", argv(c.Dir + "/busybox.tar"), failed, "busybox.tar"},
		{"empty script", "", shell(""), rejected, "command.value"},
		{"no value", "", func(t *v1.TaskInfo) { t.Command.Value = nil }, rejected, "command.value"},
		{"no program", "", argv(""), rejected, "command"},
		{"NUL", "", shell("echo a\x00b"), rejected, "NUL"},
		{"NUL in an argument", "", argv("echo", "a\x00b"), rejected, "NUL"},
		{"not UTF-8", "", shell("printf '\xff' | wc -c"), finished, ""},
		{"64 kB of arguments", "", argv("true", strings.Repeat("x", 64<<10)), finished, ""},
		{"500 kB argument", "", argv("true", strings.Repeat("x", 500_000)), failed, "exceeds the kernel's limit"},
		{"10,000 arguments", "", argv(append([]string{"true"}, strings.Split(strings.Repeat("x ", 10_000), " ")...)...), finished, ""},
		{"500 kB script", "", shell("true " + strings.Repeat("x", 500_000)), failed, "exceeds the kernel's limit"},
		// Log rotation must keep the sandbox below 80 MiB.
		{"1 GB of output", "", shell("head -c 1000000000 /dev/zero; test $(du -sm . | cut -f1) -lt 80"), finished, ""},
		{"kills all visible processes", c.Image, shell("kill -9 -1; exit 0"), finished, ""},
		{"closes its output", "", shell("exec >&- 2>&-; exit 0"), finished, ""},
		{"replaces its output by a fifo", "", shell("rm stdout stderr; mkfifo stdout stderr; echo hi; exit 0"), finished, ""},
		{"replaces its output by a link", "", shell("rm stdout; ln -s /etc/mezzo-was-here stdout; echo hi; exit 0"), finished, ""},
		{"removes its sandbox", "", shell(`cd /; rm -rf "$MESOS_SANDBOX"; exit 0`), finished, ""},
		{"locks its output", "", shell("flock -x stdout true; exit 0"), finished, ""},
		{"leaves a child that holds its output", c.Image, shell("sleep 1000 & exit 0"), finished, ""},
		{"leaves a daemon", c.Image, shell("setsid sleep 1000 >/dev/null 2>&1 </dev/null & exit 0"), finished, ""},
		{"ignores TERM", c.Image, func(t *v1.TaskInfo) {
			shell("trap '' TERM; while :; do sleep 0.1; done")(t)
			t.KillPolicy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(int64(300 * time.Millisecond))}}
			t.MaxCompletionTime = &v1.DurationInfo{Nanoseconds: proto.Int64(int64(300 * time.Millisecond))}
		}, failed, "time limit"},
		{"largest grace period", "", func(t *v1.TaskInfo) {
			t.KillPolicy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(math.MaxInt64)}}
		}, finished, ""},
		{"largest max completion time", "", func(t *v1.TaskInfo) {
			t.MaxCompletionTime = &v1.DurationInfo{Nanoseconds: proto.Int64(math.MaxInt64)}
		}, finished, ""},
		{"infinite CPU limit", "", func(t *v1.TaskInfo) {
			withLimit("cpus", math.Inf(1))(t)
		}, finished, ""},
		{"check with an infinite delay", "", func(t *v1.TaskInfo) {
			t.Check = &v1.CheckInfo{
				Type: v1.CheckInfo_TCP.Enum(), Tcp: &v1.CheckInfo_Tcp{Port: proto.Uint32(1)}, DelaySeconds: proto.Float64(math.Inf(1)),
			}
		}, rejected, "check"},
		{"labels with invalid UTF-8", "", func(t *v1.TaskInfo) {
			t.Labels = &v1.Labels{Labels: []*v1.Label{{Key: proto.String("\xff\x00</script>"), Value: proto.String("\xfe")}}}
		}, finished, ""},
		{"max completion time of 1ns", "", func(t *v1.TaskInfo) {
			t.Command.Value = proto.String("sleep 1000")
			t.MaxCompletionTime = &v1.DurationInfo{Nanoseconds: proto.Int64(1)}
		}, failed, ""},
	}
}

// imageCases covers missing, corrupt and malicious images.
func imageCases(t *testing.T, c *cluster) []taskCase {
	unchanged := func(*v1.TaskInfo) {}
	// imageURL creates a file in the cluster's directory with the given function, and returns its URL.
	imageURL := func(name string, create func(path string) error) string {
		path := filepath.Join(c.Dir, name)
		if err := create(path); err != nil {
			t.Fatal(err)
		}
		return "file://" + path
	}
	file := func(name string, data []byte) string {
		return imageURL(name, func(p string) error { return os.WriteFile(p, data, 0o600) })
	}
	// The padding gives this image content that the agent does not have yet. Content with a known
	// digest need not be read again, so damage to it would go unnoticed.
	whole := filepath.Join(c.Dir, "whole.tar")
	if err := imagetest.WriteBusybox(whole, imagetest.Options{Padding: 4 << 20}); err != nil {
		t.Fatal(err)
	}
	image, err := os.ReadFile(whole)
	if err != nil {
		t.Fatal(err)
	}
	damaged := slices.Clone(image)
	damaged[len(damaged)/2] ^= 0xff // most of the archive is padding
	return []taskCase{
		{"no such archive", "file:///nowhere/image.tar", unchanged, failed, "/nowhere/image.tar"},
		{"no path", "file://", unchanged, failed, "file://"},
		{"path on another host", "file://host/image.tar", unchanged, failed, "file://host/image.tar"},
		{"relative path", "file:image.tar", unchanged, failed, "file:image.tar"},
		{"path with traversal", "file:///tmp/../etc/passwd", unchanged, failed, "clean absolute path"},
		{"path with a NUL", "file:///tmp/a%00b", unchanged, failed, "clean absolute path"},
		{"path with a newline", "file:///tmp/a\nb", unchanged, failed, ""},
		{"a directory", "file:///etc", unchanged, failed, "not a regular file"},
		{"a device", "file:///dev/zero", unchanged, failed, "not a regular file"},
		{
			"a link to a device", imageURL("zero.tar", func(p string) error { return os.Symlink("/dev/zero", p) }),
			unchanged, failed, "not a regular file",
		},
		{"a fifo", imageURL("fifo.tar", func(p string) error { return syscall.Mkfifo(p, 0o600) }), unchanged, failed, "not a regular file"},
		{"a file in /proc", "file:///proc/kmsg", unchanged, failed, "/proc/kmsg"},
		{"not an archive", file("text.tar", []byte("hello")), unchanged, failed, "text.tar"},
		{"empty archive", file("empty.tar", nil), unchanged, failed, "empty.tar"},
		{"zeros", file("zeros.tar", make([]byte, 1<<20)), unchanged, failed, "zeros.tar"},
		{"truncated archive", file("cut.tar", image[:len(image)/2]), unchanged, failed, "cut.tar"},
		{"damaged archive", file("damaged.tar", damaged), unchanged, failed, "damaged.tar"},
		{"malicious archive", imageURL("other.tar", writeMaliciousArchive), unchanged, failed, "other.tar"},
		{"no such image in the archive", c.Image + "#nobody", unchanged, failed, "nobody"},
		{"bad reference", "Not A Reference!", unchanged, failed, "Not A Reference!"},
		{"long reference", strings.Repeat("a", 1000), unchanged, failed, "reference"},
		{"unreachable registry", "127.0.0.1:1/app:1", unchanged, failed, "127.0.0.1:1"},
		{"malformed digest", "busybox@sha256:123", unchanged, failed, "sha256:123"},
		{"reference that looks like a flag", "--help", unchanged, failed, "--help"},
	}
}

// writeMaliciousArchive writes a tar file that looks like an OCI image, but has path traversals in a
// digest and in a file name.
func writeMaliciousArchive(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := tar.NewWriter(f)
	for name, text := range map[string]string{
		"oci-layout":       `{"imageLayoutVersion":"1.0.0"}`,
		"index.json":       `{"schemaVersion":2,"manifests":[{"mediaType":"application/vnd.oci.image.manifest.v1+json","digest":"sha256:../../../etc/passwd","size":-1}]}`,
		"../../etc/passwd": "pwned",
	} {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(text))}); err != nil {
			return err
		}
		if _, err := w.Write([]byte(text)); err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	return f.Close()
}

// userCases covers unknown and malformed values of command.user.
func userCases(c *cluster) []taskCase {
	as := func(user string) func(*v1.TaskInfo) {
		return func(t *v1.TaskInfo) { t.Command.User = &user; t.Command.Value = proto.String("id") }
	}
	return []taskCase{
		{"unknown user on the host", "", as("no-such-user"), failed, "no-such-user"},
		{"unknown user in an image", c.Image, as("no-such-user"), failed, "no-such-user"},
		{"unknown group", c.Image, as("0:no-such-group"), failed, "no-such-group"},
		{"uid without an account", c.Image, as("54321"), finished, ""},
		// These are 2^32-2 and 2^32-1. The latter is (uid_t)-1.
		{"large uid", c.Image, as("4294967294"), failed, "4294967294"},
		{"uid that the kernel reserves", c.Image, as("4294967295"), failed, "4294967295"},
		{"absurd uid", c.Image, as("99999999999999999999"), failed, "99999999999999999999"},
		{"negative uid", c.Image, as("-1"), failed, "-1"},
		{"empty parts", c.Image, as(":"), failed, "user:group"},
		{"three parts", c.Image, as("0:0:0"), failed, "user:group"},
		{"NUL", "", as("ro\x00ot"), rejected, "NUL"},
		{"newline", "", as("root\nroot"), failed, "root"},
		{"path", c.Image, as("../root"), failed, "../root"},
	}
}

// environmentCases covers unusual environment variables and invalid URIs.
func environmentCases(c *cluster) []taskCase {
	envAndScript := func(name, value, script string) func(*v1.TaskInfo) {
		return func(t *v1.TaskInfo) {
			withEnv(name, value)(t)
			t.Command.Value = &script
		}
	}
	return []taskCase{
		{"empty name", "", withEnv("", "x"), rejected, "variable"},
		{"value with =", c.Image, envAndScript("A", "=b=c", `[ "$A" = "=b=c" ]`), finished, ""},
		{"value with newlines", c.Image, envAndScript("A", "a\nB=c", `[ -z "$B" ]`), finished, ""},
		{"name with a space", c.Image, withEnv("A B", "c"), finished, ""},
		{"value that is not UTF-8", c.Image, envAndScript("A", "\xff", `exit 0`), finished, ""},
		{"invalid LD_PRELOAD", "", withEnv("LD_PRELOAD", "/nowhere.so"), finished, ""},
		{"500 kB value", "", withEnv("A", strings.Repeat("x", 500_000)), failed, `"A"`},
		{"overrides a variable of the agent", c.Image, envAndScript("MESOS_TASK_ID", "mine", `[ "$MESOS_TASK_ID" = mine ]`), finished, ""},
		{"a secret", "", func(t *v1.TaskInfo) {
			t.Command.Value = proto.String(`[ "$S" = x ]`)
			t.Command.Environment = &v1.Environment{Variables: []*v1.Environment_Variable{{
				Name: proto.String("S"), Type: v1.Environment_Variable_SECRET.Enum(),
				Secret: &v1.Secret{Type: v1.Secret_VALUE.Enum(), Value: &v1.Secret_Value{Data: []byte("x")}},
			}}}
		}, finished, ""},
		{"URI with an unsupported scheme", "", func(t *v1.TaskInfo) {
			t.Command.Uris = []*v1.CommandInfo_URI{{Value: proto.String("gopher://h/x")}}
		}, rejected, "gopher"},
		{"output file outside the sandbox", "", func(t *v1.TaskInfo) {
			t.Command.Uris = []*v1.CommandInfo_URI{{Value: proto.String("file:///etc/hostname"), OutputFile: proto.String("../../x")}}
		}, rejected, "../../x"},
	}
}

// volumeCases covers invalid volumes, and attempts to reach containerd's socket and files through a
// volume. A script that starts with "! ls" succeeds only if the path is inaccessible.
func volumeCases(t *testing.T, c *cluster) []taskCase {
	volume := func(host, target string) func(*v1.TaskInfo) {
		return func(t *v1.TaskInfo) {
			if t.Container == nil {
				t.Container = container("")
			}
			t.Container.Volumes = append(t.Container.Volumes, &v1.Volume{Mode: v1.Volume_RW.Enum(), HostPath: &host, ContainerPath: &target})
		}
	}
	// The cluster's containerd has its socket below /run/mezzo, and its data in the cluster's work
	// directory, c.Dir/w.
	link := filepath.Join(c.Dir, "link")
	if err := os.Symlink("/run/mezzo", link); err != nil {
		t.Fatal(err)
	}
	both := func(a, b func(*v1.TaskInfo)) func(*v1.TaskInfo) { return func(t *v1.TaskInfo) { a(t); b(t) } }
	list := []taskCase{
		{"over the root", c.Image, volume("/tmp", "/"), rejected, `"/"`},
		{"with dots", c.Image, volume("/tmp/../etc", "/data"), rejected, ".."},
		{"target with dots", c.Image, volume("/tmp", "/data/../proc"), rejected, ".."},
		{"nonexistent source", c.Image, volume("/no/such/dir", "/data"), failed, "/no/such/dir"},
		{"no source", c.Image, volume("", "/data"), rejected, "host_path"},
		{"no target", c.Image, volume("/tmp", ""), rejected, "container_path"},
		{"NUL", c.Image, volume("/tmp/\x00", "/data"), rejected, "host_path"},
		{"sandbox-relative source", c.Image, volume("mine", "/data"), finished, ""},
		{"relative source with traversal", c.Image, volume("../../..", "/data"), rejected, "host_path"},
		{"relative target with traversal", c.Image, volume("/tmp", "../../etc"), rejected, "container_path"},
		{"duplicate target", c.Image, both(volume("/tmp", "/data"), volume("/etc", "/data")), rejected, "/data"},
		{"file over a directory", c.Image, volume("/etc/passwd", "/bin"), failed, "/bin"},
		{"nonexistent target without an image", "", volume("/tmp", "/no/such/dir"), failed, "/no/such/dir"},
		{"containerd's files", c.Image, both(volume("/run", "/data"), shell("! ls /data/mezzo/*/containerd.sock")), failed, unmappable},
		{"containerd's own directory", c.Image, volume("/run/containerd", "/data"), failed, "containerd"},
		{"containerd's own directory by another name", c.Image, volume("/var/run/containerd", "/data"), failed, "containerd"},
		{"symlink to containerd's directory", c.Image, volume(link, "/data"), failed, "belongs to containerd"},
		{
			"containerd's socket through /var/run", c.Image,
			both(volume("/var/run", "/data"), shell("! ls /data/mezzo/*/containerd.sock")), failed, unmappable,
		},
		{
			"containerd's socket through /proc", c.Image,
			both(volume("/proc", "/data"), shell("! ls /data/1/root/run/mezzo/*/containerd.sock")), failed, unmappable,
		},
		{"parent of the work directory", c.Image, both(volume(c.Dir, "/data"), shell("! ls /data/w/containerd/root")), finished, ""},
	}
	// A volume must not be mounted on or below the kernel's file systems.
	for _, target := range []string{"/proc", "/sys", "/dev", "/proc/self", "/sys/fs/cgroup", "/dev/shm", "//proc//"} {
		list = append(list, taskCase{"over " + target, c.Image, volume("/tmp", target), rejected, "container_path"})
	}
	return list
}
