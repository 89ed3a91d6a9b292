package agent

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"mezzo/agent/core"
	"mezzo/api/ids"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
	"mezzo/internal/testenv"
	"mezzo/isolator"
	"mezzo/isolator/node"
)

// TestEvicted checks that a revocable task is first throttled and then evicted while a regular task
// is starved of CPU. Its terminal state is TASK_GONE for partition-aware frameworks, and otherwise
// TASK_LOST.
func TestEvicted(t *testing.T) {
	for _, aware := range []bool{false, true} {
		t.Run(fmt.Sprint("partition-aware ", aware), func(t *testing.T) {
			m := startMaster(t)
			f := newFakeContainers()
			// Each sample advances the container's clock by a second. "web" waits for a CPU half the time.
			clocks := map[ids.ContainerID]time.Duration{}
			f.sample = func(s containerizer.Spec) isolator.Usage {
				clocks[s.ID] += time.Second
				now := clocks[s.ID]
				u := isolator.Usage{At: time.Unix(1000, 0).Add(now), CPU: now / 10}
				if s.Value == "web" {
					u.CPUPressure = &isolator.Pressure{SomeTotal: now / 2}
				}
				return u
			}
			a := startAgentOn(t, m.addr, f, func(c *Config) { c.UsageInterval, c.QoSController = 5*time.Millisecond, QoSPressure })
			s := m.accept()
			s.welcome("a1")
			web, revocable := runMessage("web", "web"), runMessage("spare", "spin")
			revocable.GetRunTask().Task.Resources[0].Revocable = &v1.Resource_RevocableInfo{}
			for _, r := range []*link.FromMaster{web, revocable} {
				if aware {
					r.GetRunTask().Framework.Capabilities = []*v1.FrameworkInfo_Capability{{Type: v1.FrameworkInfo_Capability_PARTITION_AWARE.Enum()}}
				}
				s.send(r)
				s.expect(v1.TaskState_TASK_STARTING)
				s.expect(v1.TaskState_TASK_RUNNING)
			}
			testenv.Until(t, "the spare task is throttled", func() bool {
				f.mu.Lock()
				defer f.mu.Unlock()
				for _, p := range f.running {
					if p.spec.Value == "spin" && p.spec.Limits.CPULimitMilli == 50 {
						return true
					}
				}
				return false
			})
			end := s.expect(map[bool]v1.TaskState{true: v1.TaskState_TASK_GONE, false: v1.TaskState_TASK_LOST}[aware])
			if end.GetTaskId().GetValue() != "spare" ||
				end.GetReason() != v1.TaskStatus_REASON_CONTAINER_PREEMPTED ||
				!strings.Contains(end.GetMessage(), "task web has 0.10 of its 0.50 CPUs") {
				t.Errorf("unexpected status %v", end)
			}
			a.waitForBody("/metrics/snapshot", `"slave/containers_preempted":1`)
			metrics, _ := a.get("/metrics/snapshot")
			ended := map[bool]string{true: `"slave/tasks_gone":1`, false: `"slave/tasks_lost":1`}[aware]
			for _, want := range []string{ended, `"slave/tasks_running":1`} { // web keeps running
				if !strings.Contains(metrics, want) {
					t.Errorf("the metrics lack %s", want)
				}
			}
		})
	}
}

// TestEstimate checks that idle CPUs are offered once they have been idle for a whole window, and
// that the estimate is only resent when it changes or the agent reconnects.
func TestEstimate(t *testing.T) {
	cfg := Default()
	cfg.ResourceEstimator, cfg.SlackWindow, cfg.SlackMargin = EstimatorSlack, 10*time.Second, 0.25
	connect := func() *outbox {
		_, fail := context.WithCancelCause(t.Context())
		return newOutbox(fail)
	}
	m := &usageMeter{log: slog.New(slog.DiscardHandler), oversub: newOversubscription(cfg), master: &uplink{stream: connect()}}
	at := time.Unix(1000, 0)
	regular := &container{Owner: core.Owner{Limits: isolator.Limits{CPURequestMilli: 3000}}}
	revocable := &container{Owner: core.Owner{Limits: isolator.Limits{CPURequestMilli: 500, Revocable: true}}}
	var nodeUsed, used time.Duration
	// simulate feeds one sample per second. The regular task uses regularCPUs of its 3 CPUs, and the
	// revocable task uses 0.5.
	simulate := func(seconds int, regularCPUs float64) {
		for range seconds {
			before := isolator.Usage{At: at, CPU: nodeUsed}
			regularBefore := isolator.Usage{At: at, CPU: used}
			at = at.Add(time.Second)
			used += time.Duration(regularCPUs * float64(time.Second))
			nodeUsed += time.Duration((regularCPUs + 0.5) * float64(time.Second))
			s := samples{node: node.Sample{CPUs: 4, Used: isolator.Usage{At: at, CPU: nodeUsed}}}
			m.oversubscribe([]samplePair{
				{"own", regular, regularBefore, isolator.Usage{At: at, CPU: used}},
				{"spare", revocable, isolator.Usage{At: at.Add(-time.Second)}, isolator.Usage{At: at, CPU: time.Second / 2}},
			}, &before, s)
		}
	}
	offered := func() (all []string) {
		for _, sent := range m.master.stream.take() {
			r := sent.GetOversubscribed().GetResources()
			if len(r) == 0 {
				all = append(all, "nothing")
				continue
			}
			if len(r) != 1 || r[0].Revocable == nil || r[0].GetName() != "cpus" {
				t.Fatalf("offered %v", r)
			}
			all = append(all, fmt.Sprint(r[0].GetScalar().GetValue()))
		}
		return all
	}
	check := func(what, want string) {
		t.Helper()
		if got := strings.Join(offered(), " "); got != want {
			t.Errorf("%s: offered %q, want %q", what, got, want)
		}
	}
	simulate(5, 1)
	check("at first", "nothing")
	simulate(20, 1)
	check("after the window", "1")
	simulate(60, 1)
	check("nothing new", "")
	simulate(1, 2.9)
	check("the task uses its CPUs", "nothing")
	simulate(40, 1)
	check("the CPUs are idle again", "1")
	m.master.stream = connect()
	simulate(1, 1)
	check("another master", "1")
	if got := revocableCPUs(1500).Total("cpus").Float(); got != 1.5 {
		t.Errorf("%v CPUs", got)
	}
}
