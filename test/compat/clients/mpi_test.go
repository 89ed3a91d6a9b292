package clients

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// TestMPI checks that `mezzo mpirun` and the example framework in docs/mpi run three MPI ranks on
// two agents and pass on the program's exit code. It uses Debian's MPICH.
//
// Each rank of testdata/mpi/hello.c prints "rank R of N: sum S, parent EXECUTOR_ID", where S is
// 1+…+N. The program's optional argument is its exit code.
func TestMPI(t *testing.T) {
	for _, tool := range []string{"mpicc", "mpiexec.hydra"} {
		if _, err := exec.LookPath(tool); err != nil {
			testenv.Skip(t, tool+" is not installed")
		}
	}
	dir := t.TempDir()
	hello, example := filepath.Join(dir, "hello"), filepath.Join(dir, "mpi")
	run(t, exec.CommandContext(timeoutContext(t), "mpicc", "-Wall", "-Werror", "-o", hello, "testdata/mpi/hello.c"))
	run(t, exec.CommandContext(timeoutContext(t), "go", "build", "-o", example, "mezzo/docs/mpi"))
	// A rank needs one CPU, so three ranks need both agents.
	c := native.Start(t, "--agents=2", "--resources=cpus:2;mem:512")

	mpirun := func(args ...string) (string, int) {
		return retryIfHung(t, func(ctx context.Context) *exec.Cmd {
			return c.Command(ctx, "mpirun", append([]string{"--address=127.0.0.1"}, args...)...)
		})
	}
	// check verifies that three ranks ran in that many tasks, and that the exit code is wantCode.
	check := func(what, out string, tasks, code, wantCode int) {
		t.Helper()
		executors := map[string]bool{}
		for _, m := range regexp.MustCompile(`rank \d of 3: sum 6, parent (\S+)`).FindAllStringSubmatch(out, -1) {
			executors[m[1]] = true
		}
		if got := strings.Count(out, "of 3: sum 6"); got != 3 || code != wantCode || len(executors) != tasks {
			t.Errorf("%s: code %d, want %d; %d ranks in %d executors, want 3 in %d:\n%s", what, code, wantCode, got, len(executors), tasks, out)
		}
	}
	out, code := mpirun("-n", "3", hello)
	check("mpirun", out, 3, code, 0)
	out, code = mpirun("-n", "3", hello, "7")
	check("mpirun of a program that fails", out, 3, code, 7)
	out, code = mpirun("--ppn=2", "-n", "3", hello)
	check("two ranks on each agent", out, 2, code, 0)
	out, code = retryIfHung(t, func(ctx context.Context) *exec.Cmd {
		return exec.CommandContext(ctx, example, "--master="+c.Master, "--address=127.0.0.1", "-n", "3", hello, "5")
	})
	check("the example", out, 2, code, 5)

	// Invalid invocations. Exit code 125 means that mezzo itself failed, not the program.
	if out, code := mpirun("-n", "0", hello); code != 125 || !strings.Contains(out, "-n 0") {
		t.Errorf("no ranks: code %d\n%s", code, out)
	}
	if out, code := mpirun("-n", "1", "--mpiexec=/none", hello); code != 125 || !strings.Contains(out, "apt install mpich") {
		t.Errorf("no mpiexec: code %d\n%s", code, out)
	}
	if out, code := mpirun("-n", "2", filepath.Join(dir, "none")); code == 0 || !strings.Contains(out, "none") {
		t.Errorf("no program: code %d\n%s", code, out)
	}
	if out := c.Run(t, "--host-files", "--", "true"); out != "" { // the cluster can still run a task
		t.Error(out)
	}
}

// TestMPIWaits checks that mpirun starts its ranks once CPUs become free, and says why it waits.
// Another task occupies the only CPU, and is killed when
// mpirun reports that it is waiting.
func TestMPIWaits(t *testing.T) {
	if _, err := exec.LookPath("mpiexec.hydra"); err != nil {
		testenv.Skip(t, "mpiexec.hydra is not installed")
	}
	c := native.Start(t, "--resources=cpus:1;mem:512")
	c.Run(t, "--detach", "--name=first", "--host-files", "--cpus=1", "--", "sleep", "1000")
	mpirun := c.Command(timeoutContext(t), "mpirun", "--address=127.0.0.1", "true")
	out, err := mpirun.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := mpirun.Start(); err != nil {
		t.Fatal(err)
	}
	stderr := bufio.NewScanner(out)
	for stderr.Scan() && !strings.Contains(stderr.Text(), "room for all ranks") {
		t.Log(stderr.Text())
	}
	run(t, c.Command(timeoutContext(t), "kill", "first"))
	for stderr.Scan() {
		t.Log(stderr.Text())
	}
	if err := mpirun.Wait(); err != nil {
		t.Error(err)
	}
}

// retryIfHung runs an MPI command and returns its output and exit code. If the command hangs, it is
// stopped with SIGINT, which also stops its ranks, and retried, for up to six attempts.
//
// The hang is not mezzo's fault: with Debian 12's MPICH 4.0.2, ranks that communicate over TCP
// sometimes hang in UCX during MPI_Finalize (16 of 30 runs of plain mpiexec with UCX_TLS=tcp,self).
func retryIfHung(t *testing.T, command func(context.Context) *exec.Cmd) (out string, code int) {
	t.Helper()
	for range 6 {
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		cmd := command(ctx)
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		cmd.WaitDelay = 15 * time.Second
		text, _ := cmd.CombinedOutput()
		hung := ctx.Err() != nil
		cancel()
		out, code = string(text), cmd.ProcessState.ExitCode()
		if !hung {
			return out, code
		}
		t.Logf("%v hung:\n%s", cmd.Args, out)
	}
	t.Fatal("the program hangs each time")
	return out, code
}
