package hostile

import (
	"math"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/client/scheduler/schedulertest"
)

// testAccept checks that the master rejects invalid ACCEPT calls. The framework must receive a
// status update with the reason, and the offer's resources must be offered again. It is part of
// TestCluster.
//
// Two frameworks take turns to receive offers. In each case, the misbehaving one (bad) revives
// offers, sends its invalid call and suppresses offers again. Then, in checkHealthy, the
// well-behaved one (c.good) runs a task that needs the whole first agent. That fails if resources
// have leaked.
func testAccept(t *testing.T, c *cluster) {
	bad := subscribe(t, c.Master, nil)
	defer bad.teardown(t)
	for _, tc := range invalidTasks() {
		t.Run(tc.name, func(t *testing.T) {
			bad.t = t // report failures to this subtest
			bad.revive()
			o := bad.awaitFullOffer(hosts[0])
			task := commandTask(o, "bad", "exit 0", "cpus:1;mem:32")
			tc.mutate(task)
			bad.accept([]*v1.Offer{o}, task)
			s := bad.awaitTerminal(task.GetTaskId().GetValue())
			checkRejected(t, s, v1.TaskState_TASK_ERROR, v1.TaskStatus_REASON_TASK_INVALID, tc.wantMessage)
			bad.suppress()
			c.checkHealthy(t)
		})
	}
	t.Run("offers", func(t *testing.T) { testOffers(t, c, bad) })
	t.Run("operations", func(t *testing.T) { testOperations(t, c, bad) })
}

// checkRejected checks that s comes from the master with the given state and reason, and that its
// message contains wantMessage. The message must stay short even if the invalid input was huge.
func checkRejected(t *testing.T, s *v1.TaskStatus, state v1.TaskState, reason v1.TaskStatus_Reason, wantMessage string) {
	t.Helper()
	const maxMessageBytes = 2100
	if s.GetState() != state || s.GetReason() != reason || s.GetSource() != v1.TaskStatus_SOURCE_MASTER ||
		!strings.Contains(s.GetMessage(), wantMessage) || len(s.GetMessage()) > maxMessageBytes {
		t.Errorf("status %.3000v, want %v, %v and %q", s, state, reason, wantMessage)
	}
}

// invalidTask is a test case in which mutate makes a valid task invalid.
type invalidTask struct {
	name        string
	mutate      func(*v1.TaskInfo)
	wantMessage string // a substring of the TASK_ERROR message
}

// invalidTasks returns the cases of testAccept. Each starts from a task that uses cpus:1;mem:32 of
// an offer of agentResources (4 CPUs, ports 31000-31100). The expected word "only" is part of the
// error for a task that uses more than was offered.
func invalidTasks() []invalidTask {
	id := func(id string) func(*v1.TaskInfo) { return func(t *v1.TaskInfo) { t.TaskId.Value = &id } }
	cpus := func(v float64) func(*v1.TaskInfo) {
		return func(t *v1.TaskInfo) { findResource(t, "cpus").Scalar.Value = &v }
	}
	// withResource adds r to the resources that the task already has.
	withResource := func(r *v1.Resource) func(*v1.TaskInfo) {
		return func(t *v1.TaskInfo) { t.Resources = append(t.Resources, r) }
	}
	// ports adds port ranges, given as pairs of begin and end.
	ports := func(ranges ...uint64) func(*v1.TaskInfo) {
		r := &v1.Resource{Name: proto.String("ports"), Type: v1.Value_RANGES.Enum(), Ranges: &v1.Value_Ranges{}}
		for i := 0; i < len(ranges); i += 2 {
			r.Ranges.Range = append(r.Ranges.Range, &v1.Value_Range{Begin: &ranges[i], End: &ranges[i+1]})
		}
		return withResource(r)
	}
	many := make([]uint64, 0, 200_000) // non-adjacent ports, so that the ranges cannot be merged
	for i := range uint64(cap(many) / 2) {
		many = append(many, 31000+2*i, 31000+2*i)
	}
	return []invalidTask{
		{"negative cpus", cpus(-1), "cpus"},
		{"slightly negative", cpus(-0.001), "cpus"},
		{"NaN", cpus(math.NaN()), "cpus"},
		{"Infinity", cpus(math.Inf(1)), "cpus"},
		{"1e308", cpus(1e308), "cpus"},
		{"more than offered", cpus(5), "only"},
		{"a little more than offered", cpus(4.001), "only"},
		{"the sum exceeds the offer", withResource(scalar("cpus", 3.5)), "only"},
		{"the sum overflows", withResource(scalar("cpus", 9e15)), "cpus"},
		{"resource not offered", withResource(scalar("unobtainium", 1)), "unobtainium"},
		{"no name", withResource(scalar("", 1)), "name is empty"},
		{"long name", withResource(scalar(strings.Repeat("x", 10_000), 1)), "name is too long"},
		{"wrong type", func(t *v1.TaskInfo) { findResource(t, "cpus").Type = v1.Value_RANGES.Enum() }, "cpus"},
		{"TEXT type", func(t *v1.TaskInfo) { findResource(t, "cpus").Type = v1.Value_TEXT.Enum() }, "cpus"},
		{
			"cpus as a set",
			withResource(&v1.Resource{Name: proto.String("cpus"), Type: v1.Value_SET.Enum(), Set: &v1.Value_Set{Item: []string{"a"}}}),
			"cpus",
		},
		{"another role", func(t *v1.TaskInfo) {
			findResource(t, "cpus").AllocationInfo = &v1.Resource_AllocationInfo{Role: proto.String("theirs")}
		}, `"theirs"`},
		{"reserved for others", func(t *v1.TaskInfo) { findResource(t, "cpus").Role = proto.String("theirs") }, "only"},
		{"revocable", func(t *v1.TaskInfo) { findResource(t, "cpus").Revocable = &v1.Resource_RevocableInfo{} }, "only"},
		{"reversed range", ports(31050, 31040), "ports"},
		{"overlapping ranges", ports(31000, 31010, 31005, 31020), "overlap"},
		{"huge range", ports(0, math.MaxUint64), "only"},
		{"many ranges", ports(many...), "too many entries"},
		{"no resources", func(t *v1.TaskInfo) { t.Resources = nil }, "uses no resources"},
		{"zero resources", func(t *v1.TaskInfo) { t.Resources = []*v1.Resource{scalar("cpus", 0)} }, "uses no resources"},
		{"part of a GPU", withResource(scalar("gpus", 0.5)), "gpus"},
		{"id with a slash", id("a/b"), "slash"},
		{"id with path traversal", id("../../etc"), "slash"},
		{"id ..", id(".."), `".."`},
		{"id .", id("."), `"."`},
		{"no id", id(""), "empty"},
		{"id with a newline", id("a\nlevel=ERROR msg=pwned"), "control character"},
		{"id with a NUL", id("a\x00b"), "control character"},
		{"long id", id(strings.Repeat("x", 1000)), "255"},
		{"another agent", func(t *v1.TaskInfo) { t.AgentId = &v1.AgentID{Value: proto.String("nobody")} }, `"nobody"`},
		{"no command", func(t *v1.TaskInfo) { t.Command = nil }, "neither a command nor an executor"},
		{"executor without a command", func(t *v1.TaskInfo) {
			t.Command = nil
			t.Executor = &v1.ExecutorInfo{ExecutorId: &v1.ExecutorID{Value: proto.String("e")}}
		}, "executor"},
		{"limit below the request", withLimit("cpus", 0.5), "less than the request"},
		{"limit NaN", withLimit("mem", math.NaN()), "mem"},
		{"limit on disk", withLimit("disk", 5000), `"disk"`},
		{"limit -Infinity", withLimit("mem", math.Inf(-1)), "mem"},
		{"negative grace", func(t *v1.TaskInfo) {
			t.KillPolicy = &v1.KillPolicy{GracePeriod: &v1.DurationInfo{Nanoseconds: proto.Int64(math.MinInt64)}}
		}, "negative"},
		{"negative max completion time", func(t *v1.TaskInfo) {
			t.MaxCompletionTime = &v1.DurationInfo{Nanoseconds: proto.Int64(-1)}
		}, "negative"},
		{"variable with a NUL", withEnv("A", "a\x00b"), "zero byte"},
		{"variable with = in its name", withEnv("A=B", "c"), `"A=B"`},
		{"variable without a value", func(t *v1.TaskInfo) {
			withEnv("A", "")(t)
			t.Command.Environment.Variables[0].Value = nil
		}, `variable "A" must have a value`},
		{"volume without a source", func(t *v1.TaskInfo) {
			t.Container = &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), Volumes: []*v1.Volume{{
				Mode: v1.Volume_RW.Enum(), ContainerPath: proto.String("/data"),
			}}}
		}, "host_path"},
		{
			"DOCKER container without DockerInfo", func(t *v1.TaskInfo) { t.Container = &v1.ContainerInfo{Type: v1.ContainerInfo_DOCKER.Enum()} },
			"docker",
		},
	}
}

func findResource(t *v1.TaskInfo, name string) *v1.Resource {
	for _, r := range t.Resources {
		if r.GetName() == name {
			return r
		}
	}
	return nil
}

var scalar = schedulertest.Scalar

// withLimit returns a mutation that replaces a task's limits with the given one.
func withLimit(name string, v float64) func(*v1.TaskInfo) {
	return func(t *v1.TaskInfo) { t.Limits = map[string]*v1.Value_Scalar{name: {Value: &v}} }
}

// withEnv returns a mutation that replaces a task's environment with one variable.
func withEnv(name, value string) func(*v1.TaskInfo) {
	return func(t *v1.TaskInfo) {
		t.Command.Environment = &v1.Environment{Variables: []*v1.Environment_Variable{{Name: &name, Value: &value}}}
	}
}

// testOffers checks that an ACCEPT with an invalid list of offers drops all its tasks, and that the
// resources of the valid offers in the list are offered again.
func testOffers(t *testing.T, c *cluster, bad *framework) {
	unknown := &v1.Offer{Id: &v1.OfferID{Value: proto.String("no-such-offer")}}
	for _, tc := range []struct {
		name        string
		offers      func() []*v1.Offer
		wantMessage string
	}{
		{"none", func() []*v1.Offer { return nil }, "no offers specified"},
		{"unknown", func() []*v1.Offer { return []*v1.Offer{unknown} }, "no-such-offer"},
		{"one unknown", func() []*v1.Offer { return []*v1.Offer{bad.awaitFullOffer(hosts[0]), unknown} }, "no-such-offer"},
		{
			"of two agents", func() []*v1.Offer { return []*v1.Offer{bad.awaitFullOffer(hosts[0]), bad.awaitFullOffer(hosts[1])} },
			"different agents",
		},
		{"duplicate", func() []*v1.Offer { o := bad.awaitFullOffer(hosts[0]); return []*v1.Offer{o, o} }, "named twice"},
		{"declined", func() []*v1.Offer { o := bad.awaitFullOffer(hosts[0]); bad.decline(o); return []*v1.Offer{o} }, "not outstanding"},
		{"empty ID", func() []*v1.Offer { return []*v1.Offer{{Id: &v1.OfferID{Value: proto.String("")}}} }, "not outstanding"},
		{"offered to another framework", func() []*v1.Offer {
			bad.suppress()
			c.good.t = t
			c.good.revive()
			o := c.good.awaitFullOffer(hosts[0])
			// The offer stays outstanding, so put it back among the unused offers for checkHealthy to find.
			c.good.offers[o.GetId().GetValue()] = o
			return []*v1.Offer{o}
		}, "not outstanding"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bad.t = t
			bad.revive()
			offers := tc.offers()
			// commandTask needs an offer only for its agent ID, and some cases have no real offer.
			dummy := &v1.Offer{AgentId: &v1.AgentID{Value: proto.String("a")}}
			bad.accept(offers, commandTask(dummy, "bad", "exit 0", "cpus:1;mem:32"), commandTask(dummy, "worse", "exit 0", "cpus:1"))
			for _, task := range []string{"bad", "worse"} {
				checkRejected(t, bad.awaitTerminal(task), v1.TaskState_TASK_DROPPED, v1.TaskStatus_REASON_INVALID_OFFERS, tc.wantMessage)
			}
			bad.suppress()
			c.checkHealthy(t)
		})
	}
	t.Run("used twice", func(t *testing.T) {
		bad.t = t
		bad.revive()
		o := bad.awaitFullOffer(hosts[0])
		// The first ACCEPT uses up the offer, with two tasks that share the ID "first".
		bad.accept([]*v1.Offer{o}, commandTask(o, "first", "sleep 1000", "cpus:1;mem:32"), commandTask(o, "first", "exit 0", "cpus:1;mem:32"))
		bad.accept([]*v1.Offer{o}, commandTask(o, "second", "exit 0", "cpus:1;mem:32"))
		checkRejected(t, bad.awaitTerminal("second"), v1.TaskState_TASK_DROPPED, v1.TaskStatus_REASON_INVALID_OFFERS, "not outstanding")
		// The task with the duplicate ID is rejected, and the original task keeps running.
		checkRejected(t, bad.awaitTerminal("first"), v1.TaskState_TASK_ERROR, v1.TaskStatus_REASON_TASK_INVALID, "in use")
		bad.kill("first")
		if s := bad.awaitTerminal("first"); s.GetState() != v1.TaskState_TASK_KILLED {
			t.Errorf("the original task: %v, want TASK_KILLED", s)
		}
		bad.suppress()
		c.checkHealthy(t)
	})
}

// testOperations sends an ACCEPT with four malformed operations. The operation that has an ID must
// get OPERATION_ERROR, and the task in the invalid task group must get TASK_ERROR.
func testOperations(t *testing.T, c *cluster, bad *framework) {
	bad.t = t
	bad.revive()
	o := bad.awaitFullOffer(hosts[0])
	task := commandTask(o, "bad", "exit 0", "cpus:1;mem:32")
	bad.call(&scheduler.Call{Type: scheduler.Call_ACCEPT.Enum(), Accept: &scheduler.Call_Accept{
		OfferIds: []*v1.OfferID{o.Id},
		Operations: []*v1.Offer_Operation{
			{Type: v1.Offer_Operation_UNKNOWN.Enum()},
			{Type: v1.Offer_Operation_RESERVE.Enum(), Id: &v1.OperationID{Value: proto.String("reserve")}, Reserve: &v1.Offer_Operation_Reserve{}},
			{Type: v1.Offer_Operation_LAUNCH.Enum()},
			{Type: v1.Offer_Operation_LAUNCH_GROUP.Enum(), LaunchGroup: &v1.Offer_Operation_LaunchGroup{
				Executor:  &v1.ExecutorInfo{ExecutorId: &v1.ExecutorID{Value: proto.String("e")}},
				TaskGroup: &v1.TaskGroupInfo{Tasks: []*v1.TaskInfo{task}},
			}},
		},
	}})
	// Wait for the operation's status. Queue task updates that arrive first for awaitTerminal.
	for {
		ev := bad.next()
		if s := ev.GetUpdateOperationStatus().GetStatus(); s != nil {
			if s.GetState() != v1.OperationState_OPERATION_ERROR || s.GetOperationId().GetValue() != "reserve" ||
				!strings.Contains(s.GetMessage(), "the list of resources is empty") {
				t.Errorf("status of the operation: %v", s)
			}
			break
		}
		if s := ev.GetUpdate().GetStatus(); s != nil {
			bad.statuses = append(bad.statuses, s)
		}
	}
	checkRejected(t, bad.awaitTerminal("bad"), v1.TaskState_TASK_ERROR, v1.TaskStatus_REASON_TASK_GROUP_INVALID, "task group")
	bad.suppress()
	c.checkHealthy(t)
}
