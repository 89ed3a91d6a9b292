package frameworks

import (
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"

	"mezzo/api/mezzo/views"
	"mezzo/internal/testenv"
	"mezzo/test/harness/daemons"
	"mezzo/test/harness/native"
)

// TestHadoop counts words with MapReduce. Hadoop has no setting for a login, so libmesos.so takes it from the environment.
func TestHadoop(t *testing.T) {
	testenv.Long(t)
	home := installation(t, "MEZZO_TEST_HADOOP", "hadoop")
	s := newJVMSite(t, "hadoop")
	s.replace("h1:9001", testenv.FreeAddr(), "h1:50030", testenv.FreeAddr())
	s.asRoot("mkdir /srv/hadoop; cp -rL " + home + "/bin " + home + "/lib /srv/hadoop")
	s.write("/srv/hadoop/conf/mapred-site.xml", s.example("mapred-site.xml"))
	want := s.writeWords()

	tracker := s.serve(s.example("start"))
	s.until("the JobTracker has registered", func() bool {
		log := tracker.output.String()
		if strings.Contains(log, "Error from scheduler driver") {
			t.Fatal("the master has refused the JobTracker")
		}
		return strings.Contains(log, "Starting RUNNING") && strings.Contains(log, "Registered as")
	})
	s.run(s.example("count"))
	s.checkCounted(want)
	s.finish()
}

// TestStorm counts words with a topology of two workers, and then kills the topology.
func TestStorm(t *testing.T) {
	testenv.Long(t)
	home := installation(t, "MEZZO_TEST_STORM", "storm")
	testenv.NeedProgram(t, "/usr/bin/python")
	s := newJVMSite(t, "storm")
	_, zkPort, _ := net.SplitHostPort(daemons.StartZooKeeper(t))
	s.replace("2181", zkPort, "6627", testenv.FreePort())
	classes := native.Compile(t, home+"/lib/*", "testdata/WordCount.java")
	s.asRoot("cp -rL " + home + " /srv/storm-mesos; mkdir /srv/out; jar cf /srv/wordcount.jar -C " + classes + " .")
	// On a busy machine, Storm would take a slow worker for dead, and restart it without its counts.
	s.write("/srv/storm-mesos/conf/storm.yaml", s.example("storm.yaml")+`
nimbus.task.launch.secs: 900
nimbus.task.timeout.secs: 900
supervisor.worker.start.timeout.secs: 900
supervisor.worker.timeout.secs: 900
`)
	want := s.writeWords()

	s.serve(s.example("start"))
	s.until("Nimbus serves", func() bool {
		return strings.Contains(s.read("/srv/storm-mesos/logs/nimbus.log"), "Starting nimbus server")
	})
	s.run(s.example("submit"))
	s.until("the counts are right", func() bool { return maps.Equal(s.counted(), want) })
	s.run(s.example("kill"))
	s.checkCounted(want)
	s.finish()
}

// TestChronos checks that a scheduled job runs as often as it should, and a dependent job once after each of these runs.
func TestChronos(t *testing.T) {
	testenv.Long(t)
	home := installation(t, "MEZZO_TEST_CHRONOS", "chronos")
	testenv.NeedProgram(t, "curl")
	s := newJVMSite(t, "chronos")
	port := testenv.FreePort()
	s.replace("h1:2181", daemons.StartZooKeeper(t), "4400", port)
	s.asRoot("mkdir /srv/out; cp -rL " + home + " /srv/chronos")

	chronos := s.serve(s.example("start"))
	s.until("Chronos leads", func() bool {
		return strings.Contains(chronos.output.String(), "Registered") &&
			daemons.Get("127.0.0.1:"+port, "/v1/scheduler/jobs", nil) == http.StatusOK
	})
	s.run(s.example("schedule"))
	const runs = 5
	s.until("all runs have finished", func() bool { return s.tasks()[views.TaskFinished] >= 2*runs })
	s.finish()

	log, seen := s.read("/srv/out/runs"), map[string]int{}
	for line := range strings.Lines(log) {
		if seen[line]++; seen["tock nobody\n"] > seen["tick nobody\n"] {
			t.Fatalf("the dependent job ran before its parent:\n%s", log)
		}
	}
	if !maps.Equal(seen, map[string]int{"tick nobody\n": runs, "tock nobody\n": runs}) {
		t.Errorf("want %d runs of each job, as nobody:\n%s", runs, log)
	}
}

// TestDPark counts words, with a shuffle.
func TestDPark(t *testing.T) {
	testenv.Long(t)
	countWithPython(newSite(t, "dpark", installation(t, "MEZZO_TEST_DPARK", "dpark")+"/bin"))
}

// TestToil counts words with several jobs, and a follow-on job that adds their results.
func TestToil(t *testing.T) {
	testenv.Long(t)
	home := installation(t, "MEZZO_TEST_TOIL", "toil")
	s := newSite(t, "toil", home+"/bin")
	s.replace("/opt/toil", home)
	s.write("/srv/bin/_toil_mesos_executor", s.example("_toil_mesos_executor"))
	countWithPython(s)
}

// countWithPython runs testdata/NAME/words.py with the login.py of the framework's page.
func countWithPython(s *site) {
	s.write("/srv/job/login.py", s.example("login.py"))
	s.asRoot("mkdir /srv/out; cp testdata/" + s.name + "/words.py /srv/job")
	want := s.writeWords()
	s.run(s.example("run"))
	s.checkCounted(want)
	s.finish()
}
