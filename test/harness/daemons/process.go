package daemons

import (
	"crypto/sha256"
	"encoding/hex"
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// WaitTimeout bounds the wait for a process to exit or for a framework's teardown.
const WaitTimeout = 2 * time.Minute

// RunMezzo runs `mezzo args…` to completion and returns its combined output.
func RunMezzo(t *testing.T, args ...string) (string, error) {
	t.Helper()
	return native.NewUser(t, "").Output(t, args...)
}

// KillSome kills one or two randomly chosen processes from pids.
func KillSome(rng *rand.Rand, pids []int) {
	for range min(len(pids), 1+rng.IntN(2)) {
		_ = syscall.Kill(pids[rng.IntN(len(pids))], syscall.SIGKILL) // it may have ended
	}
}

// ContainerdPIDs finds the private containerd of the agent whose work_dir is work, by the path of
// its configuration file.
func ContainerdPIDs(work string) []int {
	return testenv.Processes("containerd", work+"/containerd/config.toml")
}

// runDir returns the directory in which the private containerd of the agent whose work_dir is work has its socket and its state.
func runDir(work string) string {
	sum := sha256.Sum256([]byte(work + "/containerd"))
	return "/run/mezzo/" + hex.EncodeToString(sum[:6])
}

// ShimPIDs finds the shims of the agent whose work_dir is work. Their command line names containerd's socket. A shim exits soon
// after its last container is removed.
func ShimPIDs(work string) []int { return testenv.Processes("containerd-shim", runDir(work)) }

// Containers returns how many containers of the agent whose work_dir is work have a shim.
func Containers(work string) int {
	bundles, _ := filepath.Glob(runDir(work) + "/state/*/*/*/config.json") // the pattern is valid
	return len(bundles)
}

func KillContainerd(t *testing.T, work string) {
	t.Helper()
	pids := ContainerdPIDs(work)
	if len(pids) == 0 {
		t.Log("containerd is not running at the moment")
	}
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
	}
}

// StopAgentAndContainerd stops the agent, and kills containerd and the shims, which can outlive it.
func StopAgentAndContainerd(t *testing.T, agent *native.Process, work string) {
	agent.Stop()
	KillContainerd(t, work)
	for _, pid := range ShimPIDs(work) {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}
