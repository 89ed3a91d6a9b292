package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"mezzo/api/usage"
	"mezzo/client/scheduler"
	"mezzo/internal/testenv"
)

// TestOversubscription checks revocable resources in three steps. While a regular task is idle, a
// revocable task runs on its unused CPUs. When the regular task becomes busy, it gets its CPUs back.
// When load from outside the agent then slows it down, the agent evicts the revocable task.
func TestOversubscription(t *testing.T) {
	testenv.Long(t)
	// secondCluster only picks a work directory and the master port 5060 on the test VM (the node).
	// The test starts this cluster itself, next to the shared one.
	s := setup(t).secondCluster(t, "slack")
	ctx, cancel := context.WithTimeout(t.Context(), s.ScaleTimeout(time.Minute))
	defer cancel()
	err := s.start(ctx, installDir, "--containerd=private", "--resource_estimator=slack", "--slack_window=10secs", "--slack_margin=0.01",
		"--oversubscribed_resources_interval=1secs", "--qos_controller=pressure")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})

	// Step 1. The regular task has 1.5 of the node's CPUs (2 by default). It is idle until the file
	// "go" exists, and then spins in two processes.
	const spin = "while :; do :; done"
	regular := s.startTask(t, "regular", []string{"--cpus=1.5", "--mem=32"},
		"sh", "-c", "until test -e go; do sleep 1; done; ("+spin+") & "+spin)
	revocable := s.startTask(t, "revocable", []string{"--revocable", "--cpus=0.5", "--mem=32"}, "sh", "-c", spin)
	if got := strings.TrimSpace(s.sh(t, "cat "+s.cgroup(t, revocable)+"/cpu.weight")); got != "1" {
		t.Errorf("cpu.weight of a task on revocable CPUs is %s, want the minimum, 1", got)
	}
	// usesMoreThan returns a condition for await, which polls until the condition returns a task.
	usesMoreThan := func(name string, minCPUs float64) func(*usage.Cluster) *usage.TaskUsage {
		return func(c *usage.Cluster) *usage.TaskUsage {
			if u := byName(c, name); u.GetUsed().GetCpu().GetRateCpus() > minCPUs {
				return u
			}
			return nil
		}
	}
	s.await(t, "the revocable task uses the idle CPUs", usesMoreThan("revocable", 0.4))

	// Step 2: make the regular task busy.
	if r := s.mezzo(t, "exec", regular.GetTaskId().GetValue(), "--", "touch", "go"); r.code != 0 {
		t.Fatalf("exec: %+v", r)
	}
	s.await(t, "the regular task gets its CPUs back", usesMoreThan("regular", 1.3))

	// Step 3: add load from outside the agent.
	loadDone := make(chan struct{})
	go func() {
		defer close(loadDone)
		// This load runs in another systemd slice, which has the same CPU weight as all tasks
		// together.
		_, _ = s.node.Run(ctx, "sh", "-c", "for i in 1 2 3 4; do timeout 60 sh -c '"+spin+"' & done; wait")
	}()
	s.await(t, "the revocable task is evicted", func(c *usage.Cluster) *usage.TaskUsage {
		if u := byName(c, "revocable"); u == nil || scheduler.Ended(u.GetState()) {
			return regular // any non-nil value ends the wait
		}
		return nil
	})
	// The task is detached, so no command prints its terminal status. Look for the eviction in the log.
	log := s.log(ctx)
	for _, line := range []string{"state=TASK_GONE reason=REASON_CONTAINER_PREEMPTED",
		"Preempted because it uses revocable resources: task regular-", "revocable task throttled"} {
		if !strings.Contains(log, line) {
			t.Errorf("the log lacks %q", line)
		}
	}
	// The regular task still has its 1.5 CPUs: 150 ms per period of 100 ms.
	if out := s.sh(t, "cat "+s.cgroup(t, regular)+"/cpu.max"); !strings.HasPrefix(out, "150000 ") {
		t.Errorf("cpu.max of the regular task is %s, want a quota of 150000", out)
	}
	// Stop the load. The brackets keep the pattern from matching this command's own shell.
	s.sh(t, "pkill -f '[t]imeout 60 sh' || true")
	<-loadDone
}
