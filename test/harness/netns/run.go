package netns

import (
	"bufio"
	"flag"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// dirVariable is set in the test process that runs in the namespaces. Its value is Network.Dir.
const dirVariable = "MEZZO_NETNS_DIR"

// Run calls body with an empty network. To do so, it starts the test program again in new
// namespaces, for this test only, and passes on its output and result. The code before Run thus
// runs twice, first on the machine's network. A test can call Run only once.
//
// If the test fails, the directory with the hosts' logs is kept.
func Run(t *testing.T, body func(*Network)) {
	t.Helper()
	native.Binary(t)
	testenv.NeedContainerd(t)
	testenv.NeedProgram(t, "ip", "ss", "nft", "nsenter", "pgrep", "mkfs.ext4", "losetup")
	if dir := os.Getenv(dirVariable); dir != "" {
		check(t, os.Unsetenv("MEZZO_NETWORK")) // see package native
		body(newNetwork(t, dir))
		return
	}
	dir, err := os.MkdirTemp("", "netns") // the names of t.TempDir are too long for unix sockets
	check(t, err)
	check(t, os.Chmod(dir, 0o755))
	if !passesInNamespaces(t, dir) {
		t.Fatalf("the test failed; the logs of its hosts are in %s", dir)
	}
	check(t, os.RemoveAll(dir))
}

// passesInNamespaces runs test t in a new process with its own namespaces, and reports whether it passed.
func passesInNamespaces(t *testing.T, dir string) bool {
	args := []string{"-test.v", "-test.run=^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Env = append(os.Environ(), dirVariable+"="+dir, "NO_PROXY=*")
	// unshare, unlike clone, makes the new process's mounts private.
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	runtime.LockOSThread() // the kernel sends Pdeathsig when the parent thread ends
	defer runtime.UnlockOSThread()
	out, err := cmd.StdoutPipe()
	check(t, err)
	cmd.Stderr = cmd.Stdout
	check(t, cmd.Start())
	passed := false
	for lines := bufio.NewReader(out); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			return cmd.Wait() == nil && passed
		}
		passed = passed || strings.Contains(line, "--- PASS: "+t.Name()+" ")
		if !testFraming.MatchString(line) {
			_, _ = t.Output().Write([]byte(strings.TrimPrefix(line, "    ")))
		}
	}
}

// testFraming matches the lines with which `go test -v` announces tests and their results.
var testFraming = regexp.MustCompile(`^\s*(=== [A-Z]+ |--- [A-Z]+: |PASS\n|FAIL\n)`)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
