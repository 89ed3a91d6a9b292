package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// The tests in this file boot no guest system. The end-to-end tests cover the rest of the command
// by using the nodes that it creates.

// TestPIDMatchesName checks that the function pid returns the number in a machine's pid file only if
// that process has the machine's exact name on its command line, and 0 otherwise. A shell with a
// -name argument stands in for QEMU.
func TestPIDMatchesName(t *testing.T) {
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "echo; read _", "-name", "mezzo-1-n1")
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := stdout.Read(make([]byte, 1)); err != nil { // wait until the shell is running
		t.Fatal(err)
	}
	t.Cleanup(func() { stdin.Close(); _ = cmd.Wait() })

	if got := pid(dir, "mezzo-1-n1"); got != 0 {
		t.Errorf("without a pid file: %d, want 0", got)
	}
	for content, want := range map[string]int{strconv.Itoa(cmd.Process.Pid): cmd.Process.Pid, "junk": 0, "": 0, "-1": 0} {
		if err := os.WriteFile(filepath.Join(dir, "pid"), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		if got := pid(dir, "mezzo-1-n1"); got != want {
			t.Errorf("pid file %q: %d, want %d", content, got, want)
		}
		// A prefix of the name must not match.
		if got := pid(dir, "mezzo-1-n"); got != 0 {
			t.Errorf("pid file %q, another machine's name: %d, want 0", content, got)
		}
	}
}

// TestBootSector checks that the boot sector with which kvmWorks probes KVM runs under emulation.
func TestBootSector(t *testing.T) {
	if _, err := exec.LookPath(qemu); err != nil {
		t.Skip("QEMU is not installed")
	}
	if err := boot(t.Context(), "tcg"); err != nil {
		t.Error(err)
	}
}

// TestRestoredMachineHasTheSameDevices compares the QEMU command line of a template, the guest whose
// state is saved, with that of a node, which is restored from that state. They must differ in only
// three ways: the template writes to the RAM file (share=on), each has its own tap device, and the
// node waits for the saved state (-incoming).
func TestRestoredMachineHasTheSameDevices(t *testing.T) {
	// The directory contains a comma, which QEMU's options require to be doubled.
	m := machine{name: "m", dir: "/d,1", ram: "/ram", image: image{kind: &small}, size: small.size, accel: tcg}
	saved := m.args()
	m.node = 1
	restored := m.args()
	if !slices.Contains(saved, "memory-backend-file,id=ram,size=2048M,mem-path=/ram,share=on") {
		t.Errorf("the template does not share its RAM: %q", saved)
	}
	if !slices.Contains(restored, "memory-backend-file,id=ram,size=2048M,mem-path=/ram,share=off") {
		t.Errorf("a node shares its RAM: %q", restored)
	}
	if !slices.Contains(saved, "file,id=console,path=/d,,1/console") {
		t.Errorf("a comma in a path is not escaped: %q", saved)
	}
	devices := func(args []string) []string {
		return slices.DeleteFunc(slices.Clone(args), func(a string) bool {
			return strings.HasPrefix(a, "memory-backend-file") || strings.HasPrefix(a, "tap,")
		})
	}
	if got, want := devices(restored), append(devices(saved), "-incoming", "defer"); !slices.Equal(got, want) {
		t.Errorf("restored\n%q, saved\n%q", got, want)
	}
}

// TestPruneTemplatesKeepsTheLastUsed checks that templates are pruned by modification time, not by
// name.
func TestPruneTemplatesKeepsTheLastUsed(t *testing.T) {
	dir := t.TempDir()
	// template-c is the oldest, and pruneTemplates keeps the two newest.
	base := time.Now()
	for i, name := range []string{"template-c", "template-a", "template-b"} {
		path := filepath.Join(dir, name)
		if err := os.Mkdir(path, 0o755); err != nil {
			t.Fatal(err)
		}
		used := base.Add(time.Duration(i) * time.Second)
		if err := os.Chtimes(path, used, used); err != nil {
			t.Fatal(err)
		}
	}
	if err := pruneTemplates(dir); err != nil {
		t.Fatal(err)
	}
	got, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{filepath.Join(dir, "template-a"), filepath.Join(dir, "template-b")}; !slices.Equal(got, want) {
		t.Errorf("kept %q, want %q", got, want)
	}
}

// TestSerialRun checks serial.run against a fake guest with a successful command, a failing command
// and a closed port.
func TestSerialRun(t *testing.T) {
	// Like guest/serial-agent.sh, the fake answers each command with its output and "agent-rc CODE".
	host, guest := net.Pipe()
	defer host.Close()
	go func() {
		lines := bufio.NewReader(guest)
		_, _ = lines.ReadString('\n')
		_, _ = io.WriteString(guest, "out\r\nagent-rc 0\r\n")
		_, _ = lines.ReadString('\n')
		_, _ = io.WriteString(guest, "why\r\nagent-rc 2\r\n")
		guest.Close()
	}()
	s := &serial{conn: host, in: bufio.NewReader(host)}
	if err := s.run("true", time.Minute); err != nil {
		t.Error(err)
	}
	if err := s.run("false", time.Minute); err == nil || !strings.Contains(err.Error(), "exit code 2: why") {
		t.Errorf("run of a failing command = %v, want its exit code and output", err)
	}
	if err := s.run("true", time.Minute); err == nil {
		t.Error("run succeeded on a closed port")
	}
}

// TestPollReturnsLastError checks that on a timeout poll returns both the error of the last
// attempt and context.DeadlineExceeded.
func TestPollReturnsLastError(t *testing.T) {
	want := errors.New("not yet")
	err := poll(context.Background(), time.Millisecond, func() error { return want })
	if !errors.Is(err, want) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("poll: %v", err)
	}
}
