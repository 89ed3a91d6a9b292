package programs

import (
	"regexp"
	"syscall"
	"testing"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

var sparkWork = work{tasks: 10, workers: 2, cpus: 1}

// refusedCall matches what Spark logs if the API refuses a call. Spark goes on after most of them, also without its watch.
const refusedCall = `code=4\d\d`

// TestSparkClientMode runs the page's example of client mode. The agents then have the image, so it also runs the page's first example.
func TestSparkClientMode(t *testing.T) {
	testenv.Long(t)
	withSite(t, netns.Options{Masters: 1, Agents: 2}, []apps.App{apps.Spark4}, func(s *site) {
		m := s.addTeam("etl", apps.Image(t, apps.Spark4))
		m.growsAndShrinks(func() { m.startSparkClient(sparkWork) }, func() {})
		m.checkResult(m.command.Output(), sparkWork)
		m.checkNoLine(m.command.Output(), refusedCall)

		m.start("set -e; %s\n%s", workloads.SparkVariables(m.site.t), m.example("spark", "cluster", "pip install pyspark==4.3.0", "", "h1", "m1"))
		m.awaitEnd()
		pod := regexp.MustCompile(`pod name: (\S+)`).FindStringSubmatch(m.command.Output())
		if pod == nil {
			t.Fatal("spark-submit has not printed the name of the driver's pod")
		}
		m.checkNoLine(m.Succeeds("mezzo logs "+pod[1], "Pi is roughly 3.1"), refusedCall)
	})
}

// TestSparkClusterMode submits from the member's own machine. The leader dies while the executors run.
func TestSparkClusterMode(t *testing.T) {
	testenv.Long(t)
	withSite(t, netns.Options{Combined: true}, []apps.App{apps.Spark4}, func(s *site) {
		m, first := s.addTeam("etl", apps.Image(t, apps.Spark4)), s.Leader()
		follower := netns.Without(s.Masters, first)[0].IP + ":5050"
		m.growsAndShrinks(func() { m.startSparkCluster(follower, sparkWork) }, func() {
			first.Master.Signal(syscall.SIGKILL)
			first.Master.Wait()
			s.Logf("the master of %s is killed, and %s leads", first, s.Leader())
		})
		m.checkSparkCluster(sparkWork)
	})
}

// startSparkCluster submits Spark's driver in cluster mode, through the master at an address.
func (m *team) startSparkCluster(master string, w work) {
	m.writeSparkConf()
	m.start("set -e; mezzo context kubeconfig --server=%s >$HOME/kubeconfig; %s; "+
		"KUBECONFIG=$HOME/kubeconfig spark-submit --master k8s://https://%[1]s/kubernetes --deploy-mode cluster "+
		"--properties-file spark.conf --name squares %[3]s %s/files/on_spark.py %s",
		master, workloads.SparkVariables(m.site.t), workloads.SparkFlags(w.workers, w.cpus), m.site.gate.URL, m.arguments(w))
}

// checkSparkCluster checks that the driver of startSparkCluster has run once, and has printed the right result.
func (m *team) checkSparkCluster(w work) {
	m.site.Expect("the output of spark-submit", m.command.Output(), `exit code: 0$`, `phase: Succeeded$`)
	drivers := m.tasks("finished", "-driver")
	if len(drivers) != 1 {
		m.site.t.Fatalf("the drivers that have finished are %v, want one", drivers)
	}
	output := m.Succeeds("mezzo logs " + drivers[0].ID)
	m.checkResult(output, w)
	m.checkNoLine(output, refusedCall)
}

// growsAndShrinks calls start, and follows Spark to its end. Spark must have executors only while it has tasks. whileBusy is
// called when all executors have one.
func (m *team) growsAndShrinks(start, whileBusy func()) {
	s := m.site
	begin, compute, end := s.gate.Hold(m.Name, workloads.StepBegin), s.gate.Hold(m.Name, workloads.StepTask), s.gate.Hold(m.Name, workloads.StepEnd)
	expectExecutors := func(want int) {
		s.t.Helper()
		if got := m.tasks("active", "-exec-"); len(got) != want {
			s.t.Fatalf("the executors are %v, want %d", got, want)
		}
	}
	start()
	m.awaitStep(workloads.StepBegin, 1)
	expectExecutors(0)
	begin()
	m.awaitStep(workloads.StepTask, sparkWork.workers)
	expectExecutors(sparkWork.workers)
	whileBusy()
	compute()
	m.awaitStep(workloads.StepEnd, 1)
	s.until("the idle executors are gone", func() bool { return len(m.tasks("active", "-exec-")) == 0 })
	end()
	m.awaitEnd()
	if got := m.tasks("ended", "-exec-"); len(got) != sparkWork.workers {
		s.t.Errorf("Spark has used the executors %v, want %d", got, sparkWork.workers)
	}
}
