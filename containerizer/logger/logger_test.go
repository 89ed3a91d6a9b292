package logger

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
)

// The tests run their own binary as the logger process. The package's init function takes over
// before any test starts.

// TestProcess checks that a logger process appends all output to the existing files, even after
// SIGTERM.
func TestProcess(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{Stdout, Stderr} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("before\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	l := startLogger(t, dir)
	for range 100 {
		io.WriteString(l.stdout, strings.Repeat("o", 10_000))
		io.WriteString(l.stderr, strings.Repeat("e", 1_000))
	}
	// The shim may send SIGTERM before the pipes are drained. No output may be lost.
	if err := l.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	io.WriteString(l.stdout, "last")
	l.stdout.Close()
	l.stderr.Close()
	if err := l.cmd.Wait(); err != nil {
		t.Error(err)
	}
	want := map[string]string{
		Stdout: "before\n" + strings.Repeat("o", 1_000_000) + "last",
		Stderr: "before\n" + strings.Repeat("e", 100_000),
	}
	for name, text := range want {
		got, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil || string(got) != text {
			t.Errorf("%s has %d bytes, %v; want %d", name, len(got), err, len(text))
		}
	}
}

// TestNoHugePages checks that a logger refuses huge pages on a machine that gives them to all processes, and still works.
func TestNoHugePages(t *testing.T) {
	testenv.NeedRoot(t, "it covers a file in /sys")
	testenv.NeedProgram(t, "unshare", "mount")
	dir := t.TempDir()
	for name, text := range map[string]string{Stdout: "", Stderr: "", "mode": "[always] madvise never\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	l := startLogger(t, dir, "unshare", "--mount", "/bin/sh", "-ec", `mount -n --bind "$0" `+hugePagesFile+`; exec "$@"`, dir+"/mode")
	status, err := os.ReadFile("/proc/" + decimal(l.cmd.Process.Pid) + "/status")
	if !bytes.Contains(status, []byte("THP_enabled:\t0")) {
		t.Errorf("the logger accepts huge pages: %v\n%s", err, status)
	}
	io.WriteString(l.stdout, "hello")
	l.stdout.Close()
	l.stderr.Close()
	if err := l.cmd.Wait(); err != nil {
		t.Error(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, Stdout)); string(got) != "hello" {
		t.Errorf("stdout has %q, %v; want hello", got, err)
	}
}

// process is a running logger, with the write ends of its pipes.
type process struct {
	cmd            *exec.Cmd
	stdout, stderr *os.File
}

// startLogger starts a logger as the shim does, and waits until it is ready. dir is the sandbox,
// optionally with rotation settings in front: "<max bytes>:<files>:<sandbox>".
// wrapper is a command that executes its further arguments.
func startLogger(t *testing.T, dir string, wrapper ...string) process {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	outR, outW := pipe(t)
	errR, errW := pipe(t)
	readyR, readyW := pipe(t)
	args := slices.Concat(wrapper, []string{self, Command, dir})
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = []string{containerEnv + "=c1"}
	cmd.ExtraFiles = []*os.File{outR, errR, readyW} // StdoutFD, StderrFD and readyFD
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	for _, f := range cmd.ExtraFiles {
		f.Close()
	}
	// The logger signals readiness by writing one byte and closing the pipe.
	if b, err := io.ReadAll(readyR); err != nil || len(b) != 1 {
		t.Fatalf("ready: %q, %v", b, err)
	}
	return process{cmd, outW, errW}
}

func pipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	return r, w
}

// TestNoFollow checks that the logger fails if an output file has been replaced with a symlink.
func TestNoFollow(t *testing.T) {
	dir := t.TempDir()
	other := filepath.Join(dir, "other")
	if err := errors.Join(os.WriteFile(other, nil, 0o600), os.Symlink(other, filepath.Join(dir, Stdout))); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self, Command, dir)
	cmd.Env = []string{containerEnv + "=c1"}
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), Stdout) {
		t.Errorf("got %v, output %q; want a failure that names the file", err, out)
	}
}

// fakeDisk is a writer that accepts freeBytes bytes and then fails with ENOSPC.
type fakeDisk struct {
	bytes.Buffer
	freeBytes int
}

func (f *fakeDisk) Write(p []byte) (int, error) {
	if n := min(len(p), f.freeBytes); n < len(p) {
		f.freeBytes = 0
		f.Buffer.Write(p[:n])
		return n, syscall.ENOSPC
	}
	f.freeBytes -= len(p)
	return f.Buffer.Write(p)
}

// TestLossyWriter checks that lossyWriter drops output while the disk is full, and reports the
// number of dropped bytes at the next successful write or on close.
func TestLossyWriter(t *testing.T) {
	out := &fakeDisk{freeBytes: 6}
	lossy := lossyWriter{out: out}
	lossy.write([]byte("1234"))
	lossy.write([]byte("5678")) // only "56" fits
	lossy.write([]byte("9"))
	out.freeBytes = 1000
	lossy.write([]byte("abc"))
	lossy.close()
	want := "123456\n[mezzo: 3 bytes of output dropped: no space left on device]\nabc"
	if got := out.String(); got != want {
		t.Errorf("got %q; want %q", got, want)
	}
	out.Reset()
	out.freeBytes = 0
	lossy.write([]byte("lost"))
	out.freeBytes = 1000
	lossy.close()
	if got := out.String(); got != "\n[mezzo: 4 bytes of output dropped: no space left on device]\n" {
		t.Errorf("at the end: got %q", got)
	}
}

// TestDecimal checks that decimal formats numbers with one and with several digits.
func TestDecimal(t *testing.T) {
	for n, want := range map[int]string{0: "0", 9: "9", 10: "10", 1234567890: "1234567890"} {
		if got := decimal(n); got != want {
			t.Errorf("decimal(%d) = %q", n, got)
		}
	}
}
