package failover

import (
	"crypto/sha256"
	"encoding/hex"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// waitTimeout bounds the wait for a process to exit or for a framework's teardown.
const waitTimeout = 2 * time.Minute

// runMezzo runs `mezzo args…` to completion and returns its combined output.
func runMezzo(t *testing.T, args ...string) (string, error) {
	t.Helper()
	return native.NewUser(t, "").Output(t, args...)
}

// killSome kills one or two randomly chosen processes from pids.
func killSome(rng *rand.Rand, pids []int) {
	for range min(len(pids), 1+rng.IntN(2)) {
		_ = syscall.Kill(pids[rng.IntN(len(pids))], syscall.SIGKILL) // it may have ended
	}
}

// containerdPIDs finds the private containerd of the agent whose work_dir is work, by the path of
// its configuration file.
func containerdPIDs(work string) []int {
	return testenv.Processes("containerd", work+"/containerd/config.toml")
}

// shimPIDs finds the containerd shims, one per container, of the agent whose work_dir is work.
// Their command line names containerd's socket path, which contains a hash of containerd's
// directory.
func shimPIDs(work string) []int {
	sum := sha256.Sum256([]byte(work + "/containerd"))
	return testenv.Processes("containerd-shim", "/run/mezzo/"+hex.EncodeToString(sum[:6]))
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
func stopAgentAndContainerd(t *testing.T, agent *native.Process, work string) {
	agent.Stop()
	killContainerd(t, work)
	for _, pid := range shimPIDs(work) {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}
