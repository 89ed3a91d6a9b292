// Package vacancy keeps the capacity of an endless task that has ended for the task's replacement.
//
// Without that, a waiting job or gang would take the capacity at a service's first crash, and keep the service down. A vacancy is an
// allocation without an offer, so it counts toward its role's share and limit as the task did. Only the task's framework is offered it.
//
// A vacancy lasts until the framework acknowledges the end of the task. After that, it lasts while the framework lists it in
// REQUEST, or for the time in the task's label labels.RestartDelay. It never lasts longer than MaxTime, and it is not saved.
//
//mezzo:pure package
package vacancy

import (
	"iter"
	"maps"
	"slices"
	"time"

	"mezzo/allocator"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	"mezzo/master/workload"
)

const (
	// Margin is how long a vacancy outlasts the restart delay of its task, or the subscription of its framework.
	Margin = 10 * time.Second
	// MaxTime is how long a vacancy lasts at most after the latest end of a task.
	MaxTime = 5*time.Minute + Margin
	// answerTime is how long a framework has to list a vacancy, if no acknowledgement shows that it has answered.
	answerTime = 2 * time.Second
	// maxOfAccount limits the vacancies of one account, because each allocation cycle visits all of them.
	maxOfAccount = 2000
)

// Key identifies a vacancy. The ended tasks of one framework and role on one agent share a vacancy.
type Key struct {
	Framework ids.FrameworkID
	Role      string
	Agent     ids.AgentID
}

// Cluster tells a Tracker about offers and tasks.
type Cluster interface {
	// Offered returns the sum of the framework's outstanding ordinary offers for the role and agent.
	Offered(Key) resources.Quantities
	// AwaitsAcknowledgement reports whether the framework has yet to acknowledge the end of a task.
	AwaitsAcknowledgement(Key, ids.TaskID) bool
}

// Tracker keeps the vacancies allocated.
type Tracker struct {
	alloc   *allocator.Allocator
	cluster Cluster

	all       []*vacancy // the oldest first; byAgent has the same vacancies
	byAgent   map[ids.AgentID][]*vacancy
	byAccount map[string]int // counts them
	// listed has the amounts in each framework's latest REQUEST. A framework may list an amount before its task has ended.
	listed map[ids.FrameworkID]map[ids.AgentID]resources.Quantities
	// restored has the agents on which each account has used Restore.
	restored map[accountOnAgent]bool
}

type accountOnAgent struct {
	account string
	agent   ids.AgentID
}

type vacancy struct {
	Key
	account  string
	unproven bool // Restore has added it
	// amount is what the ended tasks have left. After Settle, it is the sum of held, which is allocated without an offer, and of
	// offered, which is in outstanding offers. But while the agent is not offered, held and offered are empty.
	amount, held, offered resources.Quantities
	// unseen has the resources of each task whose end is not acknowledged. They are not offered, because the framework may not know
	// yet that it needs them for a replacement.
	unseen map[ids.TaskID]resources.Quantities
	// The whole amount is kept until keepUntil, even if the framework does not list it. Nothing is kept after until.
	keepUntil, until time.Time
}

// New returns a Tracker without vacancies.
func New(alloc *allocator.Allocator, cluster Cluster) *Tracker {
	return &Tracker{alloc: alloc, cluster: cluster, byAgent: map[ids.AgentID][]*vacancy{}, byAccount: map[string]int{},
		listed: map[ids.FrameworkID]map[ids.AgentID]resources.Quantities{}, restored: map[accountOnAgent]bool{}}
}

// On yields the amounts that vacancies hold on an agent, without those in offers.
func (t *Tracker) On(agent ids.AgentID) iter.Seq2[Key, resources.Quantities] {
	return func(yield func(Key, resources.Quantities) bool) {
		for _, v := range t.byAgent[agent] {
			if len(v.held) > 0 && !yield(v.Key, v.held) {
				return
			}
		}
	}
}

// SumOn returns the sum of what On yields.
func (t *Tracker) SumOn(agent ids.AgentID) (sum resources.Quantities) {
	for _, v := range t.byAgent[agent] {
		sum = sum.Add(v.held)
	}
	return sum
}

// Has reports whether an agent has a vacancy.
func (t *Tracker) Has(agent ids.AgentID) bool { return len(t.byAgent[agent]) > 0 }

func (t *Tracker) find(k Key) *vacancy {
	if i := slices.IndexFunc(t.byAgent[k.Agent], func(v *vacancy) bool { return v.Key == k }); i >= 0 {
		return t.byAgent[k.Agent][i]
	}
	return nil
}

// add adds an amount to a vacancy, and returns the vacancy. It returns nil if the amount is empty or the account has too many.
func (t *Tracker) add(now time.Time, account string, k Key, amount resources.Quantities) *vacancy {
	v := t.find(k)
	if len(amount) == 0 || v == nil && t.byAccount[account] >= maxOfAccount {
		return nil
	}
	if v == nil {
		v = &vacancy{Key: k, account: account, unseen: map[ids.TaskID]resources.Quantities{}}
		t.all = append(t.all, v)
		t.byAgent[k.Agent] = append(t.byAgent[k.Agent], v)
		t.byAccount[account]++
	}
	v.amount = v.amount.Add(amount)
	v.until = now.Add(MaxTime)
	return v
}

func (v *vacancy) keepFor(now time.Time, d time.Duration) {
	if at := now.Add(d); at.After(v.keepUntil) {
		v.keepUntil = at
	}
}

// Ended records the end of a task, whose resources the caller releases. Only an endless task leaves a vacancy. needsAck is
// whether the framework will acknowledge the end.
func (t *Tracker) Ended(now time.Time, account string, task *workload.Task, needsAck bool) {
	l := task.Info.GetLabels()
	if !labels.IsTrue(l, labels.Endless) {
		return
	}
	amount := allocator.PlainAmount(task.Resources)
	v := t.add(now, account, Key{task.Framework, task.Role(), task.Agent}, amount)
	if v == nil {
		return
	}
	if needsAck {
		v.unseen[task.ID] = amount
	} else {
		v.keepFor(now, answerTime)
	}
	if delay, err := time.ParseDuration(labels.Value(l, labels.RestartDelay)); err == nil {
		v.keepFor(now, min(max(delay, 0), MaxTime)+Margin)
	}
}

// List replaces the amounts that a framework wants to keep.
func (t *Tracker) List(f ids.FrameworkID, list []allocator.Request) {
	t.listed[f] = map[ids.AgentID]resources.Quantities{}
	for _, r := range list {
		t.listed[f][r.Agent] = t.listed[f][r.Agent].Add(r.Amount)
	}
}

// Restore adds a vacancy that an earlier leader may have had, unless this one has it already. The framework may lie, so the vacancy
// gets only free resources that no other role is guaranteed, and an account can restore only one on each agent.
func (t *Tracker) Restore(now time.Time, account string, k Key, amount resources.Quantities) {
	once := accountOnAgent{account, k.Agent}
	if !t.restored[once] && t.find(k) == nil {
		if v := t.add(now, account, k, amount); v != nil {
			v.unproven = true
		}
	}
	t.restored[once] = true
}

// Unsubscribed forgets a framework's list. Its vacancies last for Margin, so that it can subscribe again, unless it is removed.
func (t *Tracker) Unsubscribed(now time.Time, f ids.FrameworkID, removed bool) {
	for _, v := range t.all {
		if v.Framework == f && removed {
			v.until = now
		} else if v.Framework == f && t.listed[f][v.Agent] != nil {
			v.keepFor(now, Margin)
		}
	}
	delete(t.listed, f)
}

// Launched records that a framework has used some of its offers, of which left remains. A vacancy loses the part that was used,
// so a framework can't use it twice.
func (t *Tracker) Launched(now time.Time, k Key, left resources.Quantities) {
	if v := t.find(k); v != nil {
		used := v.offered.Minus(left.Add(t.cluster.Offered(k)))
		v.amount, v.offered = v.amount.Minus(used), v.offered.Minus(used)
		if soon := now.Add(answerTime); len(v.held) == 0 && soon.Before(v.keepUntil) {
			v.keepUntil = soon // This was probably the replacement. The framework must list what it still needs.
		}
	}
}

// Yield frees what is held on an agent. The next Settle takes back only what is still free, and within the limits.
func (t *Tracker) Yield(agent ids.AgentID) {
	for _, v := range t.byAgent[agent] {
		t.resize(v, nil)
	}
}

// resize frees or takes resources, so that v holds as much of want as it can get.
func (t *Tracker) resize(v *vacancy, want resources.Quantities) {
	if excess := v.held.Minus(want); len(excess) > 0 {
		t.alloc.Unhold(v.Agent, v.Framework, v.Role, excess)
		v.held = v.held.Minus(excess)
	}
	if lack := want.Minus(v.held); len(lack) > 0 {
		v.held = v.held.Add(t.alloc.Hold(v.Agent, v.Framework, v.Role, lack, v.unproven))
	}
}

// Settle ends the vacancies that are over, and takes the resources of the others. Call it before each allocation cycle.
func (t *Tracker) Settle(now time.Time) {
	t.all = slices.DeleteFunc(t.all, func(v *vacancy) bool {
		if t.settle(now, v); len(v.amount) > 0 {
			return false
		}
		t.byAgent[v.Agent] = slices.DeleteFunc(t.byAgent[v.Agent], func(o *vacancy) bool { return o == v })
		if len(t.byAgent[v.Agent]) == 0 {
			delete(t.byAgent, v.Agent)
		}
		t.byAccount[v.account]--
		if t.byAccount[v.account] == 0 {
			delete(t.byAccount, v.account)
		}
		return true
	})
}

func (t *Tracker) settle(now time.Time, v *vacancy) {
	maps.DeleteFunc(v.unseen, func(id ids.TaskID, _ resources.Quantities) bool { return !t.cluster.AwaitsAcknowledgement(v.Key, id) })
	unseen := v.sumOfUnseen()
	if !now.Before(v.until) {
		v.amount = nil
	} else if !now.Before(v.keepUntil) {
		v.amount = allocator.Least(v.amount, unseen.Add(t.listed[v.Framework][v.Agent]))
	}
	if !t.alloc.IsOffered(v.Agent) { // The replacement may need the role's quota on another agent.
		v.offered = nil
		t.resize(v, nil)
		return
	}
	v.offered = allocator.Least(v.amount.Minus(unseen), t.cluster.Offered(v.Key))
	t.resize(v, v.amount.Minus(v.offered))
	v.amount = v.held.Add(v.offered)
}

func (v *vacancy) sumOfUnseen() (sum resources.Quantities) {
	for _, amount := range v.unseen { // The order does not affect the sum.
		sum = sum.Add(amount)
	}
	return sum
}

// Offer offers the vacancies on some agents, or on all if the list is nil, to their frameworks. Call it after an allocation cycle.
func (t *Tracker) Offer(now time.Time, agents []ids.AgentID) (offers []allocator.Offer) {
	list := t.all
	if agents != nil {
		list = nil
		for _, id := range agents {
			list = append(list, t.byAgent[id]...)
		}
	}
	for _, v := range list {
		if part := v.held.Minus(v.sumOfUnseen()); len(part) > 0 {
			if o, ok := t.alloc.OfferHeld(now, v.Agent, v.Framework, v.Role, part); ok {
				v.held, v.offered = v.held.Minus(part), v.offered.Add(part)
				offers = append(offers, o)
			}
		}
	}
	return offers
}
