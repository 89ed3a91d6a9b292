package workload

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"mezzo/api/bounds"
	v1 "mezzo/api/mesos/v1"
)

// load is the number of tasks and executors of one framework, and the bytes of their
// descriptions. A task counts until its framework has acknowledged its end.
type load struct{ count, bytes int }

func (l load) add(o load) load { return load{l.count + o.count, l.bytes + o.bytes} }

// addLoad adds to the load of framework f on agent a; negative numbers remove some of it.
func (t *Tracker) addLoad(a *Agent, f *Framework, more load) {
	if on := a.loads[f.id].add(more); on.count == 0 {
		delete(a.loads, f.id)
	} else {
		a.loads[f.id] = on
	}
	f.load = f.load.add(more)
}

// CheckLoad returns an error if launching tasks on agent a would take framework f over a limit. x is the new
// executor that is launched with them, or nil. The limits keep an agent's Hello message small enough for a master
// to accept.
//
// Errors: errs.Exhausted.
func CheckLoad(f *Framework, a *Agent, x *Executor, tasks ...*v1.TaskInfo) error {
	more := load{count: len(tasks)}
	for _, t := range tasks {
		more.bytes += proto.Size(t)
	}
	if x != nil {
		more = more.add(load{1, x.Bytes})
	}
	onAgent, inCluster := a.loads[f.id].add(more), f.load.add(more)
	err := bounds.OnAgent.CheckSum(onAgent.count, onAgent.bytes)
	if err == nil {
		err = bounds.InCluster.CheckSum(inCluster.count, inCluster.bytes)
	}
	if err != nil {
		return fmt.Errorf("%w; acknowledge the ends of tasks, or wait for some", err)
	}
	return nil
}
