package main

import (
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/timers"
	"mezzo/master/core"
	"mezzo/master/workload"
)

// job is the work of one team, which has a role and a framework of that name.
type job struct {
	name   string
	agents int // the size of its partition, and of its guarantee
	bursts []burst
	length time.Duration // of one part
	cpus   int           // of one task
	// executors is 0 if each task does one part. Otherwise it is the most tasks at a time. Each of them then does
	// one part for each CPU, again and again until none is left, as Spark's executors do.
	executors int
	// chatty frameworks neither suppress nor revive offers. They decline what they don't need.
	chatty bool
}

// burst is a number of parts that arrive together.
type burst struct {
	at    time.Duration
	parts int
}

func (j *job) total() (n int) {
	for _, b := range j.bursts {
		n += b.parts
	}
	return n
}

// refusal is how long a framework refuses what it has declined.
const refusal = time.Second

// framework runs a job. It repeats the work of tasks that fail.
type framework struct {
	job
	cluster    *cluster
	id         *v1.FrameworkID
	subscribed bool
	suppressed bool

	tasks    map[string]*task // those that it has launched and that have not ended
	launches int
	unplaced int             // parts that no task is doing
	finished []time.Duration // when each part was done

}

// task is a task of a framework.
type task struct {
	id        string
	framework *framework
	agentID   string // of the offer that it was launched on
	agent     *agent // nil until it starts
	parts     int    // how many it is doing
	timer     *timers.Timer
}

// submit adds a framework for a job. It subscribes when the first burst arrives, or at once if it is chatty.
func (c *cluster) submit(j job) *framework {
	f := &framework{job: j, cluster: c, id: &v1.FrameworkID{Value: &j.name}, tasks: map[string]*task{}}
	c.frameworks[core.StreamID(j.name)] = f
	if j.chatty {
		c.after(0, f.subscribe)
	}
	for _, b := range j.bursts {
		c.after(b.at, func() {
			f.unplaced += b.parts
			f.subscribe()
			f.askForOffers()
		})
	}
	return f
}

func (f *framework) subscribe() {
	if !f.subscribed {
		f.subscribed = true
		f.call(&scheduler.Call{Type: scheduler.Call_SUBSCRIBE.Enum(), Subscribe: &scheduler.Call_Subscribe{
			FrameworkInfo: &v1.FrameworkInfo{Id: f.id, User: &f.name, Name: &f.name, Role: &f.name},
		}})
	}
}

func (f *framework) call(call *scheduler.Call) {
	call.FrameworkId = f.id
	ev := core.SchedulerCall{Stream: core.StreamID(f.name), Call: call}
	if err := ev.Prepare(); err != nil {
		panic(err)
	}
	f.cluster.step(ev)
}

func (f *framework) wantsTask() bool {
	return f.unplaced > 0 && (f.executors == 0 || len(f.tasks) < f.executors)
}

// askForOffers suppresses or revives offers.
func (f *framework) askForOffers() {
	if f.chatty || f.suppressed != f.wantsTask() {
		return
	}
	f.suppressed = !f.suppressed
	if f.suppressed {
		f.call(&scheduler.Call{Type: scheduler.Call_SUPPRESS.Enum()})
	} else {
		f.call(&scheduler.Call{Type: scheduler.Call_REVIVE.Enum()})
	}
}

func (f *framework) receive(ev *scheduler.Event) {
	for _, o := range ev.GetOffers().GetOffers() {
		f.answer(o)
	}
	if s := ev.GetUpdate().GetStatus(); s != nil {
		f.update(s)
	}
	f.askForOffers()
}

// answer launches as many tasks as fit into an offer.
func (f *framework) answer(o *v1.Offer) {
	left := map[string]int{}
	for _, r := range o.GetResources() {
		left[r.GetName()] += int(r.GetScalar().GetValue())
	}
	mem := f.cpus * memPerCPU / 2
	var infos []*v1.TaskInfo
	for f.wantsTask() && left["cpus"] >= f.cpus && left["mem"] >= mem {
		left["cpus"] -= f.cpus
		left["mem"] -= mem
		f.launches++
		t := &task{id: f.name + strconv.Itoa(f.launches), framework: f, agentID: o.GetAgentId().GetValue()}
		f.tasks[t.id] = t
		t.takeParts()
		infos = append(infos, &v1.TaskInfo{
			Name: &t.id, TaskId: &v1.TaskID{Value: &t.id}, AgentId: o.GetAgentId(), Command: &v1.CommandInfo{},
			Resources: amounts(f.cpus, mem).Resources().Proto(),
		})
	}
	offers, filters := []*v1.OfferID{o.GetId()}, &v1.Filters{RefuseSeconds: proto.Float64(refusal.Seconds())}
	if len(infos) == 0 {
		f.call(&scheduler.Call{Type: scheduler.Call_DECLINE.Enum(), Decline: &scheduler.Call_Decline{OfferIds: offers, Filters: filters}})
		return
	}
	f.call(&scheduler.Call{Type: scheduler.Call_ACCEPT.Enum(), Accept: &scheduler.Call_Accept{
		OfferIds: offers, Filters: filters,
		Operations: []*v1.Offer_Operation{{Type: v1.Offer_Operation_LAUNCH.Enum(), Launch: &v1.Offer_Operation_Launch{TaskInfos: infos}}},
	}})
}

func (f *framework) update(s *v1.TaskStatus) {
	if s.Uuid != nil {
		f.call(&scheduler.Call{Type: scheduler.Call_ACKNOWLEDGE.Enum(), Acknowledge: &scheduler.Call_Acknowledge{
			AgentId: s.GetAgentId(), TaskId: s.GetTaskId(), Uuid: s.GetUuid(),
		}})
	}
	t := f.tasks[s.GetTaskId().GetValue()]
	if t == nil || !workload.IsTerminal(s.GetState()) {
		return
	}
	delete(f.tasks, t.id)
	f.unplaced += t.parts
	if s.GetState() == v1.TaskState_TASK_ERROR {
		f.cluster.failf("task %s: %s", t.id, s.GetMessage())
	}
}

// takeParts gives the task its next parts, if any are left.
func (t *task) takeParts() {
	f := t.framework
	t.parts = min(1, f.unplaced)
	if f.executors > 0 {
		t.parts = min(f.cpus, f.unplaced)
	}
	f.unplaced -= t.parts
}

// start lets the task do its parts. Then it ends, unless it is an executor and finds more.
func (t *task) start() {
	f, c := t.framework, t.framework.cluster
	t.timer = c.after(f.length, func() {
		for ; t.parts > 0; t.parts-- {
			f.finished = append(f.finished, c.now.Sub(epoch))
		}
		if f.executors > 0 && f.unplaced > 0 {
			t.takeParts()
			t.start()
			return
		}
		c.end(t, v1.TaskState_TASK_FINISHED, nil)
	})
}

// halt stops the task's work, which is lost.
func (t *task) halt() { t.framework.cluster.events.Stop(t.timer) }
