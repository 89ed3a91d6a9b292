package workload

import (
	"cmp"
	"fmt"

	"mezzo/api/limits/bounds"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
)

// load is the number of some tasks and executors, the encoded size of their descriptions, and an estimate of their memory.
// Both include the escapes that JSON needs. A task counts until its framework has acknowledged the terminal update.
type load struct {
	count, bytes int
	memory       int64
	containers   Containers // unlike the other fields, this counts a task only while it is live
}

func (l load) add(o load) load {
	return load{l.count + o.count, l.bytes + o.bytes, l.memory + o.memory, l.containers.plus(o.containers)}
}
func (l load) negated() load { return load{-l.count, -l.bytes, -l.memory, l.containers.negated()} }

func (t *Task) load() load {
	return load{1, t.Bytes + t.escapeBytes, t.infoMemory + t.statusMemory, t.containers()}
}

func (x *Executor) load() load {
	return loadOf(x.Size).add(load{containers: containerWith(x.Resources)})
}

// Footprint estimates the bytes of memory that the task takes.
func (t *Task) Footprint() int64 { return t.load().memory }

// Footprint estimates the bytes of memory that the executor takes.
func (x *Executor) Footprint() int64 { return x.load().memory }

// loadOf returns the load of one description.
func loadOf(s bounds.Size) load {
	return load{count: 1, bytes: s.Bytes + s.EscapeBytes(), memory: ledger.FootprintOfSize(s)}
}

// statusMemory estimates the memory of a task's statuses.
func statusMemory(list []*v1.TaskStatus) (bytes int64) {
	for _, s := range list {
		size := bounds.SizeOf(s)
		bytes += max(ledger.FootprintOfSize(size), int64(size.StatusBytes())) // Footprint omits a short status's elements
	}
	return bytes
}

// fitStatuses shortens the statuses of a task if the task's account has no room for growth more bytes.
// The task must not be stored yet. fitStatuses reports whether it shortened them.
func (t *Tracker) fitStatuses(task *Task, growth int64) bool {
	if len(task.Statuses) == 0 || growth <= t.memoryPool.Room(t.frameworks[task.Framework].account) {
		return false
	}
	task.Statuses = bounds.OnlyNewest(task.Statuses)
	task.statusMemory = statusMemory(task.Statuses)
	return true
}

// payer is the unit to which the limits on one agent apply: an account, or a single framework if that has no principal.
type payer struct {
	account   string
	framework ids.FrameworkID
}

func (f *Framework) payer() payer {
	if f.account == "" {
		return payer{framework: f.id}
	}
	return payer{account: f.account}
}

// addLoad adds delta, which may be negative, to f's load on agent a, to its cluster-wide load, and to its account.
func (t *Tracker) addLoad(a *Agent, f *Framework, delta load) {
	addTo(a.loads, f.id, delta)
	addTo(a.shares, f.payer(), delta)
	a.load = a.load.add(delta)
	f.load = f.load.add(delta)
	t.charge(f, delta)
}

func addTo[K comparable](loads map[K]load, key K, delta load) {
	if sum := loads[key].add(delta); sum.count == 0 {
		delete(loads, key)
	} else {
		loads[key] = sum
	}
}

func (t *Tracker) charge(f *Framework, delta load) {
	t.taskPool.Add(f.account, int64(delta.count))
	t.memoryPool.Add(f.account, delta.memory)
}

// setAccount moves all charges of f to the account of a principal. A framework without a principal gets one when its cluster
// begins to require logins.
func (t *Tracker) setAccount(f *Framework, principal string) {
	limit := t.taskPool.Limit()
	account := limit.Account(principal)
	if account == f.account {
		return
	}
	before := f.payer()
	remembered := f.remembered.Bytes()
	t.memory.add(f, -remembered)
	t.charge(f, f.load.negated())
	f.account = account
	t.charge(f, f.load)
	t.memory.add(f, remembered)
	for id := range f.agents {
		if a := t.agents[id]; a != nil {
			addTo(a.shares, before, a.loads[f.id].negated())
			addTo(a.shares, f.payer(), a.loads[f.id])
		}
	}
}

const loadFix = "acknowledge terminal status updates, or wait for tasks to end"

// What all accounts together may have on one agent. These limits keep its Hello, which lists its tasks and executors when it
// registers, small enough for a master to accept. bounds.OnAgent is the ceiling of each account.
var (
	countOnAgent = ledger.Limit{What: "tasks and executors on this agent", Each: ledger.Unlimited, Total: 100_000, Fix: loadFix}
	bytesOnAgent = ledger.Limit{
		What: "descriptions of tasks and executors on this agent", Unit: ledger.Bytes,
		Each: ledger.Unlimited, Total: link.MaxHelloBytes * 3 / 4, Fix: loadFix,
	}
)

// CheckLoad returns an error if launching tasks of these sizes on agent a would take the account of framework f over a limit. x is
// the new executor that is launched with them, or nil. secretBytes is the size of their secrets, which the agent keeps in memory.
//
// Errors: errs.Exhausted.
func CheckLoad(f *Framework, a *Agent, x *Executor, secretBytes int, tasks []bounds.Size) error {
	t := f.tracker
	delta := load{bytes: secretBytes}
	for _, size := range tasks {
		delta = delta.add(loadOf(size))
	}
	if x != nil {
		delta = delta.add(x.load())
	}
	held := a.shares[f.payer()]
	repeated := (a.loads[f.id].count + delta.count) * f.infoBytes // each launch carries the framework's description
	if err := bounds.OnAgent.CheckTotal(held.count+delta.count, held.bytes+delta.bytes+repeated); err != nil {
		return fmt.Errorf("%w; %s", err, loadFix)
	}
	return cmp.Or(
		countOnAgent.Check(f.account, int64(held.count), int64(a.load.count), int64(delta.count)),
		bytesOnAgent.Check(f.account, int64(held.bytes), int64(a.load.bytes), int64(delta.bytes)),
		t.taskPool.Check(f.account, int64(delta.count)),
		t.memoryPool.Check(f.account, delta.memory),
	)
}
