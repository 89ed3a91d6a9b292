package workload

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"mezzo/api/bounds"
	v1 "mezzo/api/mesos/v1"
)

// load is the number of a framework's tasks and executors, and the total size of their descriptions.
// It is tracked per agent and for the whole cluster so that CheckLoad can enforce limits. A task
// counts until its framework has acknowledged the terminal update.
type load struct{ count, bytes int }

func (l load) add(o load) load { return load{l.count + o.count, l.bytes + o.bytes} }

// addLoad adds delta, which may be negative, to f's load on agent a and to its cluster-wide load.
func (t *Tracker) addLoad(a *Agent, f *Framework, delta load) {
	if sum := a.loads[f.id].add(delta); sum.count == 0 {
		delete(a.loads, f.id)
	} else {
		a.loads[f.id] = sum
	}
	f.load = f.load.add(delta)
}

// CheckLoad returns an error if launching tasks on agent a would take framework f over a limit. x is the new
// executor that is launched with them, or nil. The limits keep an agent's Hello message, which lists its
// tasks and executors when it registers, small enough for a master to accept.
//
// Errors: errs.Exhausted.
func CheckLoad(f *Framework, a *Agent, x *Executor, tasks ...*v1.TaskInfo) error {
	delta := load{count: len(tasks)}
	for _, t := range tasks {
		delta.bytes += proto.Size(t)
	}
	if x != nil {
		delta = delta.add(load{count: 1, bytes: x.Bytes})
	}
	onAgent, inCluster := a.loads[f.id].add(delta), f.load.add(delta)
	err := bounds.OnAgent.CheckTotal(onAgent.count, onAgent.bytes)
	if err == nil {
		err = bounds.InCluster.CheckTotal(inCluster.count, inCluster.bytes)
	}
	if err != nil {
		return fmt.Errorf("%w; acknowledge terminal status updates, or wait for tasks to end", err)
	}
	return nil
}
