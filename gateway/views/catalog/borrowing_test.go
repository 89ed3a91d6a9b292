package catalog

import (
	"testing"
	"time"

	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/views"
	"mezzo/master/offer"
	"mezzo/master/workload"
)

// borrow adds a running task with revocable resources.
func (c *cluster) borrow(principal, id string, agent int, size string) *workload.Task {
	t, a := c.launch(principal, id, id, agent), &c.state.Agents[agent]
	a.Used = a.Used.MustSub(t.Resources)
	t.Resources = resources.MustParse(size).Allocated(principal)
	a.Used = a.Used.Add(t.Resources)
	return t
}

// inGiB returns the CPUs and the GiB of each amount, and "absent" for nil.
func inGiB(all ...*api.Amounts) (out []any) {
	for _, a := range all {
		if a == nil {
			out = append(out, "absent")
		} else {
			out = append(out, []float64{a.CPUs, a.MemBytes / (1 << 30)})
		}
	}
	return out
}

// TestBorrowedCapacity checks that revocable resources count as borrowed or idle, and never as capacity, reservation or share.
func TestBorrowedCapacity(t *testing.T) {
	c := newCluster(5)
	lend := func(agent int, amount string) {
		a := &c.state.Agents[agent]
		a.Lends = true
		a.Total = a.Total.Add(resources.MustParse(amount))
	}
	lend(0, "cpus{REV}:12;mem{REV}:6144")
	c.launch("ann", "web", "web", 0)
	c.borrow("ann", "big", 0, "cpus{REV}:10;mem{REV}:2048")
	offered := resources.MustParse("cpus:7;cpus{REV}:2")
	c.state.Agents[0].Offered = offered
	c.framework("ann").Offers = []*offer.Offer{{Role: "ann", Resources: offered}}
	lend(1, "cpus{REV}:1") // less than its borrower has
	c.borrow("bob", "old", 1, "cpus{REV}:2;mem:1024")
	lend(2, "cpus{REV}:0")
	lend(3, "cpus{REV}:5")
	c.state.Agents[3].Deactivated = true
	c.report(0, 0)
	c.pass(time.Second)

	agents := must(c.Agents(admin(), &Query{})).Items
	for i, want := range []string{
		"[[8 8] [1 1] [7 0] [10 2] [2 4]]", "[[8 8] [0 1] [0 0] [2 0] [0 0]]", "[[8 8] [0 0] [0 0] [0 0] [0 0]]",
		"[[8 8] [0 0] [0 0] [0 0] [0 0]]", "[[8 8] [0 0] [0 0] [0 0] absent]",
	} {
		a := agents[i]
		equal(t, a.ID+": total, allocated, offered, borrowed, idle", inGiB(&a.Total, &a.Allocated, &a.Offered, &a.Borrowed, a.Idle), want)
	}
	o := c.Overview(admin(), nil)
	equal(t, "the overview", inGiB(&o.Total, &o.Allocated, &o.Borrowed, o.Idle), "[[40 40] [1 2] [12 2] [2 4]]")
	o = c.Overview(tenant("bob"), nil)
	equal(t, "bob's overview", inGiB(&o.Allocated, &o.Borrowed), "[[0 1] [2 0]]")
	r := must(c.Role(admin(), &Query{ID: "ann"}))
	equal(t, "the role", append(inGiB(&r.Allocated, &r.Offered, &r.BorrowedIdle), r.Share), "[[1 1] [7 0] [10 2] 0.025]")
	f := must(c.Framework(admin(), &Query{ID: "ann"}))
	equal(t, "the framework", inGiB(&f.Allocated, &f.Offered, &f.Borrowed), "[[1 1] [7 0] [10 2]]")
	for _, task := range must(c.Tasks(admin(), &Query{})).Items {
		equal(t, task.ID+" is a borrower", task.Borrower, task.ID != "web")
	}
	h := must(c.History(admin(), &Query{}))
	equal(t, "the cluster's history", []any{h.CPUAllocated, h.CPUBorrowed}, "[[1] [12]]")
	h = must(c.History(admin(), &Query{Agent: "n0"}))
	equal(t, "the agent's history", []any{h.CPUAllocated, h.CPUBorrowed}, "[[1] [10]]")
}

// TestRecentPreemptions checks that a preemption is shown for an hour, and only to those who may see its task.
func TestRecentPreemptions(t *testing.T) {
	c := newCluster(1)
	for id, reason := range map[string]v1.TaskStatus_Reason{"preempted": v1.TaskStatus_REASON_CONTAINER_PREEMPTED, "other": 0} {
		task := c.borrow("ann", id, 0, "cpus{REV}:1;mem{REV}:64")
		task.Usage = c.sample(task, 1)
		task.Usage.Cpu.UsageMicros = new(uint64(90e6))
		c.end(task, v1.TaskState_TASK_GONE, reason, "")
	}
	shown := func(vis *Visibility) []api.Preemptions {
		return []api.Preemptions{c.Overview(vis, nil).Preempted, must(c.Agent(vis, &Query{ID: "n0"})).Preempted}
	}
	c.pass(59 * time.Minute)
	equal(t, "for its team", shown(tenant("ann")), "[{1 90} {1 90}]")
	equal(t, "for another team", shown(tenant("bob")), "[{0 0} {0 0}]")
	c.pass(2 * time.Minute)
	equal(t, "after an hour", shown(admin()), "[{0 0} {0 0}]")
}
