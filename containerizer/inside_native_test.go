package containerizer_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"mezzo/api/errs"
	"mezzo/containerizer"
	"mezzo/images/imagetest"
)

// These tests check what a container sees from the inside, and which Specs Launch rejects. newTestbed
// (native_test.go) provides a Containerizer with a real containerd. Its spec method returns a Spec
// that runs a shell command in a busybox image, with the sandbox as its working directory. Its run
// method runs a Spec to completion and returns the output. The image has a user "app" with UID 1000.

// TestImageConfig checks that a container uses the image's command, user, environment and working
// directory, and that the Spec can override each of them.
func TestImageConfig(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	// show prints "<arguments> | <UID>:<GID>:<all groups> | <working directory> <$HOME> <$A>". In
	// the image, app also belongs to group 2000, and user 65534 has the home /nonexistent.
	const show = `echo "$0 $* | $(id -u):$(id -g):$(id -G | tr ' ' ,) | $PWD $HOME $A"`
	ref := b.newArchive(t, imagetest.Options{
		Entrypoint: []string{"/bin/sh", "-c", show}, Cmd: []string{"zero", "cmd"},
		Env: []string{"PATH=/bin", "A=image"}, User: "app", WorkingDir: "/home/app",
	})
	for _, tt := range []struct {
		name string
		edit func(*containerizer.Spec)
		want string
	}{
		{"image defaults", func(*containerizer.Spec) {}, "zero cmd | 1000:1000:1000,2000 | /home/app /home/app image"},
		{"arguments", func(s *containerizer.Spec) { s.Args = []string{"0", "1", "2"} },
			"0 1 2 | 1000:1000:1000,2000 | /home/app /home/app image"},
		{"user", func(s *containerizer.Spec) { s.User = "65534" }, "zero cmd | 65534:65534:65534 | /home/app /nonexistent image"},
		{"user and group", func(s *containerizer.Spec) { s.User = "5:6" }, "zero cmd | 5:6:6 | /home/app / image"},
		{"root", func(s *containerizer.Spec) { s.User = "root" }, "zero cmd | 0:0:0 | /home/app /root image"},
		{"environment", func(s *containerizer.Spec) { s.Env = []string{"A=spec", "HOME=/x"} },
			"zero cmd | 1000:1000:1000,2000 | /home/app /x spec"},
		{"directory", func(s *containerizer.Spec) { s.WorkingDir = "/tmp" }, "zero cmd | 1000:1000:1000,2000 | /tmp /home/app image"},
		{"shell", func(s *containerizer.Spec) { s.Shell, s.Value = true, "echo sh" }, "sh"},
		// Args[0] is only the program's name, so echo does not print it.
		{"program", func(s *containerizer.Spec) { s.Value, s.Args = "echo", []string{"its name", "a  b", "c"} }, "a  b c"},
	} {
		s := b.spec(t, "")
		s.Image, s.Shell = ref, false
		tt.edit(&s)
		if _, stdout, stderr := b.run(t, s); strings.TrimSpace(stdout) != tt.want {
			t.Errorf("%s: got %q, %q; want %q", tt.name, stdout, stderr, tt.want)
		}
	}
}

// TestContainerWithImage checks the namespaces, mounts and permissions of a container with an image.
// Each case runs a shell command in a new container and compares its output.
func TestContainerWithImage(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	// Two volume sources: a plain directory, and one with a tmpfs mounted at "sub".
	plainDir, withSubmount := t.TempDir(), t.TempDir()
	submount := filepath.Join(withSubmount, "sub")
	if err := errors.Join(os.Mkdir(submount, 0o755), syscall.Mount("tmpfs", submount, "tmpfs", 0, "")); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(submount, syscall.MNT_DETACH)
	for _, tt := range []struct {
		name, command string
		edit          func(*containerizer.Spec)
		want          string
	}{
		{"own processes", "set -- /proc/[0-9]*; echo $# $PPID", nil, "2 1"},
		{"sandbox is writable", "echo x > file && cat /mnt/mesos/sandbox/file", nil, "x"},
		{"user owns the sandbox", "echo x > file && cat file && stat -c %u . stdout",
			func(s *containerizer.Spec) { s.User = "app" }, "x\n1000\n1000"},
		{"standard streams by name", "echo x > /dev/stdout", func(s *containerizer.Spec) { s.User = "app" }, "x"},
		{"host name", "hostname", func(s *containerizer.Spec) { s.Hostname = "box" }, "box"},
		{"read-only mount", "touch /m/x 2>&1 | grep -o Read-only; ls -d /m", func(s *containerizer.Spec) {
			s.Mounts = []containerizer.Mount{{Source: plainDir, Target: "/m", ReadOnly: true}}
		}, "Read-only\n/m"},
		{"read-only submount", "touch /m/sub/x 2>&1 | grep -o Read-only", func(s *containerizer.Spec) {
			s.Mounts = []containerizer.Mount{{Source: withSubmount, Target: "/m", ReadOnly: true}}
		}, "Read-only"},
		{"user owns a volume in the sandbox", "touch /m/x && stat -c %u /m", func(s *containerizer.Spec) {
			s.User, s.Mounts = "app", []containerizer.Mount{{Source: s.Sandbox + "/part", Target: "/m"}}
			if err := os.Mkdir(s.Sandbox+"/part", 0o755); err != nil {
				t.Fatal(err)
			}
		}, "1000"},
		// resolv.conf is readable and not empty, and /etc/hosts is read-only.
		{"name service", "head -c 5 /etc/resolv.conf | wc -c; touch /etc/hosts 2>&1 | grep -o Read-only", nil, "5\nRead-only"},
		{"no new privileges", "grep NoNewPrivs /proc/self/status", nil, "NoNewPrivs:\t1"},
		// All three mounts must have both options.
		{"neither setuid programs nor devices in the sandbox and in volumes",
			`grep -E ' /(mnt/mesos/sandbox|m|m/sub) ' /proc/self/mounts | grep -c nosuid,nodev`,
			func(s *containerizer.Spec) {
				s.Mounts = []containerizer.Mount{{Source: withSubmount, Target: "/m"}}
			}, "3"},
		// The default size is 64 MiB.
		{"shared memory", "df -k /dev/shm | tail -1 | awk '{print $2}'", nil, "65536"},
		{"default OOM score", "cat /proc/self/oom_score_adj", nil, b.oomScore()},
	} {
		s := b.spec(t, tt.command)
		if tt.edit != nil {
			tt.edit(&s)
		}
		if b.runtime.DropsSubmounts() && len(s.Mounts) > 0 && s.Mounts[0].Source == withSubmount {
			s.Tenant = "" // see TestSubmounts
		}
		if _, stdout, stderr := b.run(t, s); strings.TrimSpace(stdout) != tt.want {
			t.Errorf("%s: got %q, %q; want %q", tt.name, stdout, stderr, tt.want)
		}
	}
}

// TestContainerWithoutImage checks that a container without an image sees the host's files at their
// usual paths, but has its own PID namespace and a read-only root, and can't see containerd's
// directory.
func TestContainerWithoutImage(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	withoutImage := func(command string) containerizer.Spec {
		s := b.spec(t, command)
		s.Image = ""
		return s
	}
	// The five lines of output show that PID 1 runs the shell, which starts in the sandbox, finds the host's
	// programs, can write to the sandbox, and reads the host's /etc.
	s := withoutImage("echo $PPID; pwd; command -v runc; touch here && ls -l here | wc -l; cat /etc/hostname")
	_, stdout, stderr := b.run(t, s)
	name, _ := os.ReadFile("/etc/hostname")
	if lines := strings.Split(stdout, "\n"); len(lines) < 5 || lines[0] != "1" || lines[1] != s.Sandbox ||
		!strings.HasSuffix(lines[2], "/runc") || lines[3] != "1" || lines[4]+"\n" != string(name) {
		t.Errorf("stdout %q, stderr %q", stdout, stderr)
	}
	if _, err := os.Stat(filepath.Join(s.Sandbox, "here")); err != nil {
		t.Error(err)
	}
	containerdDir := filepath.Dir(b.daemon.Address())
	// Even its parent must look empty, because that holds the containerd directories of other agents.
	if _, stdout, _ := b.run(t, withoutImage("ls "+filepath.Dir(containerdDir)+" | wc -l")); stdout != "0\n" {
		t.Errorf("containerd's directory has %q entries for a container", stdout)
	}
	if _, _, stderr := b.run(t, withoutImage("touch /file")); !strings.Contains(stderr, "Read-only") {
		t.Errorf("touch /file: stderr %q; want a read-only error", stderr)
	}
	s = withoutImage("id -u; touch mine; stat -c %U mine")
	s.User = "nobody"
	if _, stdout, stderr := b.run(t, s); stdout != "65534\nnobody\n" {
		t.Errorf("as nobody: %q, %q", stdout, stderr)
	}
	// The host, and programs that clean up there, must not see the container's mounts.
	s = withoutImage("sleep 1000")
	if _, err := b.Launch(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{b.dir, containerdDir} {
		if strings.Contains(string(mounts), dir) {
			t.Errorf("a mount below %s on the host:\n%s", dir, mounts)
		}
	}
	if err := b.Destroy(t.Context(), s.ID); err != nil {
		t.Error(err)
	}
}

// TestLaunchRejectsSpec checks that Launch rejects unusable Specs with the right error class, and
// with a message that names the container and the cause.
func TestLaunchRejectsSpec(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	for _, tt := range []struct {
		name     string
		edit     func(*containerizer.Spec)
		class    error
		wantText string
	}{
		{"command not in PATH", func(s *containerizer.Spec) { s.Shell, s.Value = false, "no-such-command" },
			errs.NotFound, `"no-such-command"`},
		{"command not in image", func(s *containerizer.Spec) { s.Shell, s.Value = false, "/no/such/command" },
			errs.NotFound, `"/no/such/command"`},
		{"command is a directory", func(s *containerizer.Spec) { s.Shell, s.Value = false, "/tmp" }, errs.Invalid, `"/tmp"`},
		{"command is not executable", func(s *containerizer.Spec) { s.Shell, s.Value = false, "/etc/passwd" },
			errs.Invalid, `"/etc/passwd"`},
		{"no image", func(s *containerizer.Spec) { s.Image = "file:///no/such/image.tar" }, errs.NotFound, "/no/such/image.tar"},
		{"bad image", func(s *containerizer.Spec) { s.Image = "NO" }, errs.Invalid, `"NO"`},
		{"no grant", func(s *containerizer.Spec) { s.Terms.Grant = nil }, errs.Forbidden, "without a grant"},
		{"no user", func(s *containerizer.Spec) { s.User = "somebody" }, errs.Invalid, `"somebody"`},
		{"user out of range", func(s *containerizer.Spec) { s.User = "4294967296" }, errs.Invalid, "4294967296"},
		{"no sandbox", func(s *containerizer.Spec) { s.Sandbox += "/none" }, errs.NotFound, "sandbox"},
		{"no mount", func(s *containerizer.Spec) { s.Mounts = []containerizer.Mount{{Source: "/none", Target: "/m"}} },
			errs.NotFound, `"/none"`},
		{"containerd's socket", func(s *containerizer.Spec) {
			s.Mounts = []containerizer.Mount{{Source: b.daemon.Address(), Target: "/m"}}
		}, errs.Invalid, "belongs to containerd"},
		{"too long a label",
			func(s *containerizer.Spec) { s.Labels = map[string]string{"a": strings.Repeat("b", 5000)} }, errs.Invalid,
			"label"},
	} {
		s := b.spec(t, "true")
		tt.edit(&s)
		_, err := b.Launch(t.Context(), s)
		if !errors.Is(err, tt.class) || !strings.Contains(err.Error(), tt.wantText) || !strings.Contains(err.Error(), string(s.ID)) {
			t.Errorf("%s: got %v; want class %v, containing %s", tt.name, err, tt.class, tt.wantText)
		}
	}
}

// TestOutput checks that large output is captured completely, and that a full disk drops output
// instead of blocking the container.
func TestOutput(t *testing.T) {
	b := newTestbed(t)
	defer b.wantNothingLeft(t)
	const size = 8 << 20
	s := b.spec(t, fmt.Sprintf("head -c %d /dev/zero; head -c %d /dev/zero >&2; echo end", size, size))
	if _, stdout, stderr := b.run(t, s); len(stdout) != size+len("end\n") || len(stderr) != size {
		t.Errorf("%d bytes on stdout, %d on stderr", len(stdout), len(stderr))
	}

	// Write 8 MiB to a sandbox that holds 1 MiB. The command must still reach its exit.
	s = b.spec(t, fmt.Sprintf("head -c %d /dev/zero; exit 4", size))
	if err := syscall.Mount("tmpfs", s.Sandbox, "tmpfs", 0, "size=1m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(s.Sandbox, syscall.MNT_DETACH) })
	end, stdout, _ := b.run(t, s)
	if end.Code != 4 || len(stdout) > 1<<20 {
		t.Errorf("end %+v after %d bytes", end, len(stdout))
	}
}
