package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"mezzo/api/usage"
)

// TestOversubscription checks revocable resources in three steps. While the task "own" is idle, the
// revocable task "spare" runs on its unused CPUs. When "own" becomes busy, it gets its CPUs back.
// When load from outside the agent then slows "own" down, the agent evicts "spare".
func TestOversubscription(t *testing.T) {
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
	const spin = "while :; do :; done"
	own := s.startTask(t, "own", []string{"--cpus=1.5", "--mem=32"}, "sh", "-c", "until test -e go; do sleep 1; done; ("+spin+") & "+spin)
	spare := s.startTask(t, "spare", []string{"--revocable", "--cpus=0.5", "--mem=32"}, "sh", "-c", spin)
	if got := strings.TrimSpace(s.sh(t, "cat "+s.cgroup(t, spare)+"/cpu.weight")); got != "1" {
		t.Errorf("cpu.weight of a task on revocable CPUs is %s", got)
	}
	usesMoreThan := func(name string, minCPUs float64) func(*usage.Cluster) *usage.TaskUsage {
		return func(c *usage.Cluster) *usage.TaskUsage {
			if u := byName(c, name); u.GetUsed().GetCpu().GetRateCpus() > minCPUs {
				return u
			}
			return nil
		}
	}
	s.await(t, "the revocable task uses the idle CPUs", usesMoreThan("spare", 0.4))
	if r := s.mezzo(t, "exec", own.GetTaskId().GetValue(), "--", "touch", "go"); r.code != 0 {
		t.Fatalf("exec: %+v", r)
	}
	s.await(t, "the regular task gets its CPUs back", usesMoreThan("own", 1.3))
	loadDone := make(chan struct{})
	go func() {
		defer close(loadDone)
		// This load runs in another systemd slice, which has the same CPU weight as all tasks
		// together.
		_, _ = s.node.Run(ctx, "sh", "-c", "for i in 1 2 3 4; do timeout 60 sh -c '"+spin+"' & done; wait")
	}()
	s.await(t, "the revocable task is evicted", func(c *usage.Cluster) *usage.TaskUsage {
		if u := byName(c, "spare"); u == nil || isTerminal(u.GetState()) {
			return own // any non-nil value ends the wait
		}
		return nil
	})
	// The task is detached, so no scheduler is there to receive its terminal status. Look for the
	// eviction in the log.
	log := s.log(ctx)
	for _, line := range []string{"state=TASK_GONE reason=REASON_CONTAINER_PREEMPTED",
		"Preempted because it uses revocable resources: task own-", "revocable task throttled"} {
		if !strings.Contains(log, line) {
			t.Errorf("the log lacks %q", line)
		}
	}
	if out := s.sh(t, "cat "+s.cgroup(t, own)+"/cpu.max"); !strings.HasPrefix(out, "150000 ") {
		t.Errorf("cpu.max of the regular task is %s, want a quota of 150000", out)
	}
	s.sh(t, "pkill -f '[t]imeout 60 sh' || true")
	<-loadDone
}
