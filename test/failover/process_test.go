package failover

import (
	"crypto/sha256"
	"encoding/hex"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"mezzo/test/native"
)

// waitTimeout bounds the wait for a process to exit or for a framework's teardown.
const waitTimeout = 2 * time.Minute

// process is a `mezzo args…` process that a test can kill and restart. All its runs append to the
// same log file.
type process struct {
	t    testing.TB
	bin  string // binary for the next start; empty means the mezzo under test
	args []string
	log  string // path of the log file
	cmd  *exec.Cmd
	done chan struct{} // closed when the current run exits
}

// launch starts `mezzo args…`. When the test ends, the process is stopped and its log is checked
// for crashes.
func launch(t testing.TB, args ...string) *process {
	t.Helper()
	return launchAs(t, "", args...)
}

// launchAs is like launch, but runs the binary bin.
func launchAs(t testing.TB, bin string, args ...string) *process {
	t.Helper()
	p := &process{t: t, bin: bin, args: args, log: filepath.Join(t.TempDir(), "log")}
	p.start()
	t.Cleanup(func() {
		p.signal(syscall.SIGCONT) // in case the test left it suspended
		p.signal(syscall.SIGTERM)
		select {
		case <-p.done:
		case <-time.After(waitTimeout):
			t.Errorf("mezzo %s did not exit after SIGTERM", args[0])
			p.kill()
		}
		log, err := os.ReadFile(p.log)
		if crash := native.FindCrash(log); err != nil || crash != "" {
			t.Errorf("log of mezzo %s: %v %s", args[0], err, crash)
		}
		if t.Failed() {
			t.Logf("log of mezzo %s:\n%s", strings.Join(args, " "), log[max(0, len(log)-6000):])
		}
	})
	return p
}

// start starts a new run of the process. The previous run, if any, must have exited.
func (p *process) start() {
	p.t.Helper()
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		p.t.Fatal(err)
	}
	defer log.Close()
	bin := p.bin
	if bin == "" {
		bin = native.Binary(p.t)
	}
	p.cmd = exec.Command(bin, p.args...)
	p.cmd.Stdout, p.cmd.Stderr = log, log
	// Ignore any MEZZO_MASTER in the developer's environment.
	p.cmd.Env = append(os.Environ(), "MEZZO_MASTER=")
	if _, isSet := os.LookupEnv("MEZZO_INSECURE"); !isSet {
		// Most tests are not about authentication, so it is off by default. Flags override this
		// variable, and older releases ignore it.
		p.cmd.Env = append(p.cmd.Env, "MEZZO_INSECURE=true")
	}
	if err := p.cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	cmd, done := p.cmd, make(chan struct{})
	p.done = done
	go func() { _ = cmd.Wait(); close(done) }()
}

func (p *process) signal(s os.Signal) { _ = p.cmd.Process.Signal(s) } // it may have ended

// kill sends SIGKILL and waits for the process to exit.
func (p *process) kill() {
	p.signal(syscall.SIGKILL)
	<-p.done
}

// restart stops the process with SIGTERM and starts it again with new arguments.
func (p *process) restart(args ...string) {
	p.t.Helper()
	p.signal(syscall.SIGTERM)
	<-p.done
	p.args = args
	p.start()
}

// runMezzo runs `mezzo args…` to completion and returns its combined output.
func runMezzo(t *testing.T, args ...string) (string, error) {
	t.Helper()
	cmd := exec.Command(native.Binary(t), args...)
	cmd.Env = append(os.Environ(), "MEZZO_MASTER=")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// killSome kills one or two randomly chosen processes from pids.
func killSome(rng *rand.Rand, pids []int) {
	for range min(len(pids), 1+rng.IntN(2)) {
		_ = syscall.Kill(pids[rng.IntN(len(pids))], syscall.SIGKILL) // it may have ended
	}
}

// findProcesses returns the IDs of the processes whose command line contains all of words.
func findProcesses(words ...string) (pids []int) {
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, d := range dirs {
		line, err := os.ReadFile(d + "/cmdline")
		if err != nil || len(line) == 0 {
			continue // the process has exited or is a kernel thread
		}
		matches := true
		for _, w := range words {
			matches = matches && strings.Contains(string(line), w)
		}
		if pid, err := strconv.Atoi(filepath.Base(d)); err == nil && matches {
			pids = append(pids, pid)
		}
	}
	return pids
}

// containerdPIDs finds the private containerd of the agent whose work_dir is work, by the path of
// its configuration file.
func containerdPIDs(work string) []int {
	return findProcesses("containerd", work+"/containerd/config.toml")
}

// shimPIDs finds the containerd shims, one per container, of the agent whose work_dir is work.
// Their command line names containerd's socket path, which contains a hash of containerd's
// directory.
func shimPIDs(work string) []int {
	sum := sha256.Sum256([]byte(work + "/containerd"))
	return findProcesses("containerd-shim", "/run/mezzo/"+hex.EncodeToString(sum[:6]))
}

func killContainerd(t *testing.T, work string) {
	t.Helper()
	pids := containerdPIDs(work)
	if len(pids) == 0 {
		t.Log("containerd is not running at the moment")
	}
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
	}
}

// stopAgentAndContainerd stops the agent, and kills containerd and the shims, which can outlive it.
func stopAgentAndContainerd(t *testing.T, agent *process, work string) {
	agent.signal(syscall.SIGTERM)
	<-agent.done
	killContainerd(t, work)
	for _, pid := range shimPIDs(work) {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}
