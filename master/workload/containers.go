package workload

import (
	"cmp"
	"errors"
	"fmt"

	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
)

// This file counts the containers of an agent against its --max_tasks. The limit applies once to the containers with a reservation,
// and once more to those that borrow, so no borrower can take the place of an owner. See docs/design/isolation.md#the-number-of-tasks.

// Containers is a number of live tasks and executors. The tasks of a custom executor don't count, because they run in its container.
type Containers struct {
	Owners    int32 // without revocable resources
	Borrowers int32 // with some
}

func (c Containers) plus(o Containers) Containers {
	return Containers{c.Owners + o.Owners, c.Borrowers + o.Borrowers}
}

func (c Containers) negated() Containers { return Containers{-c.Owners, -c.Borrowers} }

// containerWith counts one container that has these resources.
func containerWith(res resources.Resources) Containers {
	for item := range res.All() {
		if item.Revocable() {
			return Containers{Borrowers: 1}
		}
	}
	return Containers{Owners: 1}
}

func (t *Task) containers() Containers {
	if !t.Live() || t.inCustomExecutor {
		return Containers{}
	}
	return containerWith(t.Resources)
}

// isCustom reports whether an executor runs its tasks itself. x may be nil.
func (x *Executor) isCustom() bool { return x != nil && x.Info.GetType() != v1.ExecutorInfo_DEFAULT }

// containerLimit returns the limit of an agent with that --max_tasks.
func containerLimit(what string, maxTasks int32) *ledger.Limit {
	return &ledger.Limit{
		What: what, Each: ledger.Unlimited, Total: int64(maxTasks), OpenToAnonymous: true,
		Fix: "use another agent, wait for tasks to end, or ask an admin to raise the agent's --max_tasks",
	}
}

// MostContainers returns how many containers a framework may have on an agent with that --max_tasks, including those that it has.
func MostContainers(f *Framework, a *Agent, maxTasks int32) Containers {
	limit, held, all := containerLimit("", maxTasks), a.shares[f.payer()].containers, a.load.containers
	return a.loads[f.id].containers.plus(Containers{
		Owners:    int32(limit.Room(f.account, int64(held.Owners), int64(all.Owners))),
		Borrowers: int32(limit.Room(f.account, int64(held.Borrowers), int64(all.Borrowers))),
	})
}

// ErrAgentFull is wrapped by the errors of CheckContainers.
var ErrAgentFull = errors.New("the agent is full")

// CheckContainers returns an error unless an agent with that --max_tasks can run more tasks of a framework, which have these resources.
// x is their executor, or nil. A maxTasks of 0 limits nothing.
//
// Errors: ErrAgentFull.
func CheckContainers(f *Framework, a *Agent, maxTasks int32, x *Executor, tasks []resources.Resources) error {
	if maxTasks == 0 {
		return nil
	}
	var more Containers
	if x != nil && a.executors[x.key()] == nil {
		more = containerWith(x.Resources)
	}
	for _, res := range tasks {
		if !x.isCustom() {
			more = more.plus(containerWith(res))
		}
	}
	held, all := a.shares[f.payer()].containers, a.load.containers
	err := cmp.Or(
		containerLimit("tasks with a reservation", maxTasks).Check(f.account, int64(held.Owners), int64(all.Owners), int64(more.Owners)),
		containerLimit("preemptible tasks", maxTasks).Check(f.account, int64(held.Borrowers), int64(all.Borrowers), int64(more.Borrowers)),
	)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrAgentFull, err)
	}
	return nil
}
