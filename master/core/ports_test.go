package core_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/resources"
	"mezzo/api/mesos/resources/quota"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/master/core"
)

const withPorts = "cpus:4;mem:4096;disk:100;ports:[1-100];slots:{a,b,c,d}"

var closedCluster = core.Config{ProofKey: testProofKey}

// enter adds a framework in the role of its principal, and waits for its offers.
func (h *hoard) enter(name string) {
	role, _, _ := strings.Cut(name, "#")
	h.join(name, []string{role}, nil)
	h.seconds(1)
}

// offered returns the sum of the offers that a framework has got since its last answer.
func (h *hoard) offered(name string) (sum resources.Resources) {
	for _, o := range h.offers[name] {
		res, err := resources.FromProto(o.GetResources())
		if err != nil {
			h.t.Fatal(err)
		}
		sum = sum.Add(res.Unallocated())
	}
	return sum
}

// answer accepts the offers of a framework, and returns the messages of its errors.
func (h *hoard) answer(name string, refuseSeconds float64, ops ...*v1.Offer_Operation) string {
	accept := &scheduler.Call_Accept{Operations: ops, Filters: &v1.Filters{RefuseSeconds: &refuseSeconds}}
	for _, o := range h.offers[name] {
		accept.OfferIds = append(accept.OfferIds, o.GetId())
	}
	h.offers[name], h.errors = nil, ""
	h.send(name, scheduler.Call_ACCEPT, &scheduler.Call{Accept: accept})
	return h.errors
}

// finish is answer for a framework that wants no further offers.
func (h *hoard) finish(name string, ops ...*v1.Offer_Operation) string {
	h.send(name, scheduler.Call_SUPPRESS, &scheduler.Call{})
	return h.answer(name, 0, ops...)
}

func (h *hoard) task(id, needs string) *v1.TaskInfo {
	return &v1.TaskInfo{
		Name: &id, TaskId: taskID(id), AgentId: &v1.AgentID{Value: new("M-S0")}, Command: &v1.CommandInfo{Value: &id},
		Resources: mustResources(h.t, needs),
	}
}

func reserveOf(list ...*v1.Resource) *v1.Offer_Operation {
	return &v1.Offer_Operation{
		Type: v1.Offer_Operation_RESERVE.Enum(), Id: &v1.OperationID{Value: new("o")}, Reserve: &v1.Offer_Operation_Reserve{Resources: list},
	}
}

func (h *hoard) limit(role, amounts string) {
	limit, err := resources.ParseQuantities(amounts)
	if err != nil {
		h.t.Fatal(err)
	}
	h.do(core.SetQuotas{Quotas: map[string]quota.Quota{role: {Limit: limit}}})
}

// neighbourWorks checks that a new framework of another principal can launch a task with the given resources.
func (h *hoard) neighbourWorks(needs string) {
	h.t.Helper()
	h.enter("modest")
	if got := h.finish("modest", launchOf(h.task("modest", "cpus:1;mem:1;"+needs))); got != "" {
		h.t.Fatalf("the neighbour gets: %s", got)
	}
	if err := h.core.Check(); err != nil {
		h.t.Fatal(err)
	}
}

// TestPortsAreShared lets one principal take ports in each possible way, with a new framework for each piece.
func TestPortsAreShared(t *testing.T) {
	executor := func(h *hoard, ports string) *v1.ExecutorInfo {
		return &v1.ExecutorInfo{ExecutorId: &v1.ExecutorID{Value: new("x")}, Resources: mustResources(t, "cpus:0.1;mem:32;disk:1;"+ports)}
	}
	for way, take := range map[string]func(h *hoard, ports string) *v1.Offer_Operation{
		"task": func(h *hoard, ports string) *v1.Offer_Operation { return launchOf(h.task("t", "cpus:0.01;"+ports)) },
		"executor": func(h *hoard, ports string) *v1.Offer_Operation {
			task := h.task("t", "cpus:0.01")
			task.Executor = executor(h, ports)
			task.Executor.Command, task.Command = task.Command, nil
			return launchOf(task)
		},
		"group": func(h *hoard, ports string) *v1.Offer_Operation {
			x := executor(h, ports)
			x.Type = v1.ExecutorInfo_DEFAULT.Enum()
			return &v1.Offer_Operation{Type: v1.Offer_Operation_LAUNCH_GROUP.Enum(), LaunchGroup: &v1.Offer_Operation_LaunchGroup{
				Executor: x, TaskGroup: &v1.TaskGroupInfo{Tasks: []*v1.TaskInfo{h.task("t", "cpus:0.01")}},
			}}
		},
		"reservation": func(_ *hoard, ports string) *v1.Offer_Operation {
			return reserveOf(mustResources(t, strings.Replace(ports, ":", "(greedy,greedy):", 1))...)
		},
	} {
		t.Run(way, func(t *testing.T) {
			h := newHoardWith(t, closedCluster, 1, mustResources(t, withPorts))
			for n, piece := range []struct {
				ports   string
				granted bool
			}{
				{"ports:[1-100]", false}, {"ports:[1-70]", true}, {"ports:[71-76]", false}, {"ports:[71-75]", true}, {"ports:[76-76]", false},
				{"slots:{a,b,c,d}", false}, {"slots:{a,b,c}", true}, {"slots:{d}", false},
			} {
				name := fmt.Sprint("greedy#", n)
				h.enter(name)
				got := h.finish(name, take(h, piece.ports))
				if piece.granted && got != "" || !piece.granted && !strings.Contains(got, "of this agent: the account of greedy") {
					t.Fatalf("%s: %q", piece.ports, got)
				}
			}
			h.neighbourWorks("ports:[90-100];slots:{d}")

			open := newHoard(t, 1, mustResources(t, withPorts))
			open.enter("greedy")
			if got := open.finish("greedy", take(open, "ports:[1-100]")); got != "" {
				t.Errorf("an open cluster refuses: %s", got)
			}
		})
	}
}

// TestTaskOfWholeOffer checks that one large task can use all of its offer, as frameworks for Mesos expect.
func TestTaskOfWholeOffer(t *testing.T) {
	h := newHoardWith(t, closedCluster, 1, mustResources(t, withPorts))
	h.enter("small")
	if got := h.finish("small", launchOf(h.task("t", "cpus:0.9;ports:[1-100]"))); !strings.Contains(got, "the account of") {
		t.Errorf("a task with less than a quarter of the CPUs gets all ports: %q", got)
	}
	h.enter("whole")
	if got := h.finish("whole", launchOf(h.task("t", withPorts))); got != "" {
		t.Errorf("a task with all resources of its offer is refused: %s", got)
	}
}

// TestPortsOfOneCall checks that the operations of one call add up, and that ports count once, however they are reserved and used.
func TestPortsOfOneCall(t *testing.T) {
	h := newHoardWith(t, closedCluster, 1, mustResources(t, withPorts+";ports(greedy):[200-999]"))
	h.enter("greedy")
	got := h.finish("greedy",
		launchOf(h.task("static", "cpus:0.1;ports(greedy):[200-999]"), h.task("first", "cpus:0.1;ports:[1-30]")),
		reserveOf(mustResources(t, "ports(greedy,greedy):[31-60]")...),
		launchOf(h.task("reserved", "cpus:0.1;ports(greedy,greedy):[31-60]"), h.task("last", "cpus:0.1;ports:[61-75]")),
		launchOf(h.task("beyond", "cpus:0.1;ports:[76-77]")),
	)
	if strings.Count(got, "the account of") != 1 || !strings.Contains(got, "has 75 and asks for 2 more") {
		t.Errorf("want only the last task refused: %q", got)
	}
}

// TestOffersLeavePorts lets a principal with a small quota, or with a small gang, hold its offers.
func TestOffersLeavePorts(t *testing.T) {
	t.Run("quota", func(t *testing.T) {
		h := newHoardWith(t, closedCluster, 1, mustResources(t, withPorts))
		h.limit("greedy", "cpus:0.1;mem:64;disk:1")
		h.enter("greedy")
		h.neighbourWorks("disk:99;ports:[90-100];slots:{d}")
	})
	t.Run("gang", func(t *testing.T) {
		h := newHoardWith(t, closedCluster, 1, mustResources(t, withPorts))
		h.join("greedy", []string{"greedy"}, []string{"greedy"})
		for n := range 3 {
			gangs := []*scheduler.Call_Request_Gang{h.gang([]string{fmt.Sprint(n), "greedy", "1", "cpus:0.01"})}
			h.send("greedy", scheduler.Call_REQUEST, &scheduler.Call{Request: &scheduler.Call_Request{Gangs: gangs}})
			h.seconds(1)
		}
		if got := h.offered("greedy").String(); got != "cpus:0.03;ports:[1-75];slots:{a, b, c}" {
			t.Errorf("the gangs hold %s", got)
		}
		h.neighbourWorks("ports:[90-100];slots:{d}")
	})
}

// TestEveryPortIsOffered checks that a framework with a quota can get a certain port, and that its refusals still hold.
func TestEveryPortIsOffered(t *testing.T) {
	h := newHoardWith(t, closedCluster, 1, mustResources(t, withPorts))
	h.limit("picky", "cpus:1")
	h.enter("picky")
	for _, want := range []string{"ports:[1-75]", "ports:[26-100]"} {
		if got := h.offered("picky").Named("ports").String(); got != want {
			t.Fatalf("got %q, want %s", got, want)
		}
		h.answer("picky", 3600)
		h.seconds(1)
	}
	if got := h.offered("picky"); !got.IsEmpty() {
		t.Errorf("after both refusals, the framework is offered %v", got)
	}
}

// TestHeldOfferGivesPortsBack lets a principal hold the last CPUs of an agent, and with them all ports, until a task ends.
func TestHeldOfferGivesPortsBack(t *testing.T) {
	cfg := closedCluster
	cfg.OfferTimeout, cfg.ContendedOfferTimeout = time.Hour, 5*time.Second
	h := newHoardWith(t, cfg, 1, mustResources(t, withPorts))
	h.limit("greedy", "cpus:0.1;mem:64")
	h.enter("large")
	h.finish("large", launchOf(h.task("t", "cpus:3.9")))
	h.enter("greedy")
	if h.seconds(10); len(h.offers["greedy"]) != 1 || h.offered("greedy").Named("ports").String() != "ports:[1-100]" {
		t.Fatalf("the framework is offered %v", h.offered("greedy"))
	}
	h.send("large", scheduler.Call_TEARDOWN, &scheduler.Call{})
	h.seconds(6)
	h.neighbourWorks("ports:[90-100]")
}

func TestLargeTaskShrinks(t *testing.T) {
	for _, c := range []struct {
		ports   string
		cpus    float64
		refused bool
	}{
		{"[1-100]", 1, false},
		{"[1-100]", 0.9, true},
		{"[1-75]", 0.1, false},
	} {
		h := newHoardWith(t, closedCluster, 1, mustResources(t, withPorts))
		h.enter("whole")
		if got := h.finish("whole", launchOf(h.task("t", "cpus:4;mem:64;ports:"+c.ports))); got != "" {
			t.Fatal(got)
		}
		h.report("whole", "t", v1.TaskState_TASK_RUNNING, nil)
		got := h.answer("whole", 0, &v1.Offer_Operation{
			Type: v1.Offer_Operation_RESIZE_TASK.Enum(),
			ResizeTask: &v1.Offer_Operation_ResizeTask{
				TaskId: taskID("t"), Requests: map[string]*v1.Value_Scalar{"cpus": {Value: &c.cpus}},
			},
		})
		if c.refused && !strings.Contains(got, "must keep a quarter") || !c.refused && got != "" {
			t.Errorf("a task with the ports %s shrinks to %v CPUs, and gets the answer %q", c.ports, c.cpus, got)
		}
	}
}
