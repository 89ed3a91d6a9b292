package clients

import (
	"bufio"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// buildHello compiles testdata/mpi/hello.c with Debian's MPICH, and returns the program's path in dir.
func buildHello(t *testing.T, dir string) string {
	t.Helper()
	testenv.NeedProgram(t, "mpicc", "mpiexec.hydra")
	hello := filepath.Join(dir, "hello")
	run(t, exec.CommandContext(timeoutContext(t), "mpicc", "-Wall", "-Werror", "-o", hello, "testdata/mpi/hello.c"))
	return hello
}

// checkRanks verifies that the output is that of so many ranks of hello.c, which ran in so many tasks.
func checkRanks(t *testing.T, out string, ranks, tasks int) {
	t.Helper()
	line := regexp.MustCompile(fmt.Sprintf(`rank \d of %d: sum %d, parent (\S+)`, ranks, ranks*(ranks+1)/2))
	found, executors := line.FindAllStringSubmatch(out, -1), map[string]bool{}
	for _, m := range found {
		executors[m[1]] = true
	}
	if len(found) != ranks || len(executors) != tasks {
		t.Errorf("%d ranks in %d tasks, want %d in %d:\n%s", len(found), len(executors), ranks, tasks, out)
	}
}

// outputAndCode runs a command, and returns its output and exit code.
func outputAndCode(cmd *exec.Cmd) (string, int) {
	cmd.WaitDelay = time.Second // a killed command may leave mpiexec behind
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

// startTwoAgents starts a cluster, and waits for both agents, because mpirun packs its ranks for those that it sees.
func startTwoAgents(t *testing.T, resources string) *native.Cluster {
	t.Helper()
	c := native.Start(t, "--agents=2", "--resources="+resources)
	testenv.Until(t, "both agents are active", func() bool {
		return strings.Count(run(t, c.Command(timeoutContext(t), "agents")), "ACTIVE") == 2
	})
	return c
}

// TestMPI checks that `mezzo mpirun` runs MPI ranks on two agents, and passes on the program's exit code.
func TestMPI(t *testing.T) {
	dir := t.TempDir()
	hello := buildHello(t, dir)
	// A rank needs one CPU, so three ranks need both agents.
	c := startTwoAgents(t, "cpus:2;mem:512")

	mpirun := func(args ...string) (string, int) {
		return outputAndCode(c.Command(timeoutContext(t), "mpirun", append([]string{"--address=127.0.0.1"}, args...)...))
	}
	check := func(out string, ranks, tasks, code, wantCode int) {
		t.Helper()
		checkRanks(t, out, ranks, tasks)
		if code != wantCode {
			t.Errorf("code %d, want %d:\n%s", code, wantCode, out)
		}
	}
	out, code := mpirun("-n", "4", hello, t.TempDir()) // first, because the packing depends on the free room
	check(out, 4, 2, code, 0)
	out, code = mpirun("-n", "3", hello, t.TempDir(), "7") // equal tasks can't have more than one of three ranks here
	check(out, 3, 3, code, 7)
	out, code = mpirun("--ppn=2", "-n", "3", hello, t.TempDir())
	check(out, 3, 2, code, 0)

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
	for stderr.Scan() && !strings.Contains(stderr.Text(), "capacity for all ranks") {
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

// TestMPIUnpacks checks that ranks don't wait forever for room that looks free, but is reserved for another role.
func TestMPIUnpacks(t *testing.T) {
	testenv.Long(t)
	hello := buildHello(t, t.TempDir())
	c := startTwoAgents(t, "cpus:1;cpus(other):1;mem:512")
	out := run(t, c.Command(timeoutContext(t), "mpirun", "--address=127.0.0.1", "-n", "2", hello, t.TempDir()))
	checkRanks(t, out, 2, 2)
	if !strings.Contains(out, "trying again with a task for each rank") {
		t.Errorf("the ranks were never packed:\n%s", out)
	}
}

// TestMPIAcrossMachines runs ranks on two machines of a closed cluster, while another team's service has replicas on both.
func TestMPIAcrossMachines(t *testing.T) {
	testenv.NeedProgram(t, "mpicc", "mpiexec.hydra")
	netns.Run(t, func(n *netns.Network) {
		hello := buildHello(t, n.Dir)
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2, Resources: "cpus:3;mem:2048;disk:1000"})
		web, ml := c.AddTeam(c.Client, "web"), c.AddTeam(c.Client, "ml")
		c.Mezzo("acl", "allow", "web", "use_host", "archives") // the image is a file
		c.Mezzo("acl", "allow", "ml", "use_host", "files", "network", "paths")
		web.Succeeds("mezzo up -d -p site -f " + c.Write("site.yaml", fmt.Sprintf(`services:
  www:
    image: %s
    command: httpd -f
    deploy: {mode: global, resources: {reservations: {cpus: "0.1", memory: 32M}}}
`, c.Busybox())))
		for _, a := range c.Agents {
			c.Until("a replica runs on "+a.Name, func() bool { return a.Processes("^httpd") != "" })
		}
		out := ml.Succeeds(fmt.Sprintf("mkdir -m777 met && mezzo mpirun -n 4 --user nobody --address %s %s %s/met", c.Client.IP, hello, n.Dir),
			"runs on a1", "runs on a2")
		checkRanks(t, out, 4, 2)
	})
}
