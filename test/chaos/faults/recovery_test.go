package faults

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	v1 "mezzo/api/mesos/v1"
	operator "mezzo/api/mesos/v1/master"
)

// recovers waits until the whole cluster works, and prints how long each part took from now:
//
//	leader   a master has saved a change in the replicated log
//	agents   the leader lists all agents as active
//	offers   both frameworks have received offers
//	state    the state client has stored a value
//	command  `mezzo roles quota set`, started now, has succeeded
//	tasks    a new task has started on each agent
func (w *workload) recovers(after string) {
	w.t.Helper()
	began := time.Now()
	var commandWorked atomic.Bool
	stop := background(w.t, func(ctx context.Context) {
		for ctx.Err() == nil && !commandWorked.Load() {
			commandWorked.Store(w.setQuota(ctx))
		}
	})
	defer stop()
	w.Call(&operator.Call{Type: operator.Call_UPDATE_WEIGHTS.Enum(), UpdateWeights: &operator.Call_UpdateWeights{
		WeightInfos: []*v1.WeightInfo{{Role: new("probe"), Weight: new(2 + float64(began.UnixMilli()%1e5)/1e3)}},
	}})
	led := time.Now()
	parts := []*struct {
		name  string
		works func() bool
		took  time.Duration // 0 while it does not work
	}{
		{name: "leader", took: led.Sub(began)},
		{name: "agents", works: func() bool { return w.Active(w.Agents...) }},
		{name: "offers", works: func() bool { return w.aware.offeredSince(led) && w.plain.offeredSince(led) }},
		{name: "state", works: func() bool { return w.storedSince(began) }},
		{name: "command", works: commandWorked.Load},
		{name: "tasks", works: w.probeAgents()},
	}
	line := fmt.Sprintf("RECOVERY %-48s", after)
	for _, awaited := range parts {
		w.Until("recovery of "+awaited.name+" after: "+after, func() bool {
			for _, p := range parts {
				if p.took == 0 && p.works() {
					p.took = time.Since(began)
				}
			}
			return awaited.took != 0
		})
		line += fmt.Sprintf("  %s %4.1f s", awaited.name, awaited.took.Seconds())
	}
	w.Logf("%s", line)
}

// probeAgents returns a condition that holds once a new task has started on each agent. Each test of
// the condition replaces the tasks that were lost.
func (w *workload) probeAgents() func() bool {
	probes := make([]*task, len(w.Agents))
	return func() bool {
		all := true
		for i, k := range probes {
			if k != nil && (k.reached(v1.TaskState_TASK_RUNNING) || k.reached(v1.TaskState_TASK_FINISHED)) {
				continue
			}
			all = false
			if k == nil || k.ended() {
				probes[i] = w.aware.submit("probe", w.task(w.Agents[i], false, "true"))
			}
		}
		return all
	}
}
