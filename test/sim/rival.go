package sim

import (
	"errors"
	"fmt"
	"time"

	"mezzo/allocator"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/wire/grant"
	"mezzo/client/scheduler"
	mastercore "mezzo/master/core"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/messages"
	"mezzo/orchestrator/taskinfo"
)

// rivalName is the role, the ID and the stream of the rival.
const rivalName = "rival"

// rival is the subscription of a greedy framework in one term. It fills each offer with small tasks. It tries the gaps too, although
// its tasks have no time limit.
type rival struct{ term *term }

// greed is the state that the rival keeps across changes of the leader.
type greed struct {
	until    time.Duration // when it stops launching
	cpus     int           // of each task
	launched int
}

// startRival starts the rival for some time, with tasks of some CPUs.
func startRival(w *world, a arguments) {
	w.contest.begun = true
	w.contest.greed.until, w.contest.greed.cpus = w.elapsed+a.duration(0), max(a.number(1), 1)
	if t := w.leader(); t != nil {
		t.subscribeRival()
	}
}

// subscribeRival subscribes the rival, if a step has started it. It also does so after the rival's time, to acknowledge updates.
func (t *term) subscribeRival() {
	if t.rival == nil && t.w.contest.greed.cpus > 0 {
		t.rival = &rival{term: t}
		info := messages.Framework(rivalName, rivalName)
		t.rival.call(&wire.Call{Type: wire.Call_SUBSCRIBE.Enum(), Subscribe: &wire.Call_Subscribe{FrameworkInfo: info}})
	}
}

func (r *rival) call(call *wire.Call) {
	w := r.term.w
	call.FrameworkId = ids.FrameworkID(rivalName).Proto()
	ev := mastercore.SchedulerCall{Stream: rivalName, Call: transfer(w, call), Grant: grant.Everything()}
	if err := ev.Prepare(); err != nil {
		panic("sim: a call of the rival exceeds a bound: " + err.Error())
	}
	r.term.after(time.Millisecond, func() { r.term.step(ev, w.must) })
}

func (r *rival) deliver(ev *wire.Event) {
	if s := ev.GetUpdate().GetStatus(); len(s.GetUuid()) > 0 {
		ack := &wire.Call_Acknowledge{AgentId: s.GetAgentId(), TaskId: s.GetTaskId(), Uuid: s.GetUuid()}
		r.call(&wire.Call{Type: wire.Call_ACKNOWLEDGE.Enum(), Acknowledge: ack})
	}
	if w := r.term.w; ev.GetOffers() != nil && w.elapsed >= w.contest.greed.until {
		r.call(&wire.Call{Type: wire.Call_SUPPRESS.Enum()})
	}
	for _, o := range ev.GetOffers().GetOffers() {
		a := effect.Accept{Agent: o.GetAgentId().GetValue(), Host: o.GetHostname(), Launches: r.fill(o)}
		tasks, _ := messages.Tasks(a, taskinfo.Reference) // the specs are valid
		r.call(&wire.Call{Type: wire.Call_ACCEPT.Enum(), Accept: &wire.Call_Accept{
			OfferIds: []*v1.OfferID{o.GetId()}, Operations: messages.Operations(a, tasks), Filters: &v1.Filters{RefuseSeconds: new(1.0)},
		}})
	}
}

// fill returns as many tasks as fit into an offer. One of 4 CPUs takes 5 to 30 s, and larger ones take longer.
func (r *rival) fill(o *v1.Offer) (all []effect.Launch) {
	w, g := r.term.w, &r.term.w.contest.greed
	var wants []map[string]float64
	var taken [][]*v1.Resource
	for w.elapsed < g.until {
		wants = append(wants, map[string]float64{"cpus": float64(g.cpus), "mem": 64})
		more, ok := scheduler.TakeAll(o, wants...)
		if !ok {
			break
		}
		taken = more
	}
	for _, res := range taken {
		g.launched++
		takes := w.chance.between(5*time.Second, 30*time.Second) * time.Duration(g.cpus) / 4
		job := spec.OneOff{Name: rivalName, Task: spec.Task{
			Image: spec.Image{Name: rivalName}, Labels: map[string]string{labelTakes: takes.String()},
		}}
		s, _ := job.AsService(func(string) bool { return false }) // it is valid
		all = append(all, effect.Launch{Task: fmt.Sprint(rivalName, g.launched), Spec: s, OneOff: true, Resources: res})
	}
	return all
}

// setQuota performs "quota ROLE limit CPUS" and "quota ROLE guarantee CPUS".
func setQuota(w *world, a arguments) {
	cpus := resources.Quantities{{Name: "cpus", Amount: resources.Scalar(1000 * a.number(2))}}
	var q allocator.Quota
	switch a.word(1) {
	case "limit":
		w.contest.limited[a.word(0)] = true
		q.Limit = cpus
	case "guarantee":
		q.Guarantee = cpus
	default:
		a.invalid(errors.New("want limit or guarantee"))
	}
	w.contest.begun = true
	if t := w.leader(); t != nil {
		t.step(mastercore.SetQuotas{Quotas: map[string]allocator.Quota{a.word(0): q}, Force: true}, w.must)
	}
}
