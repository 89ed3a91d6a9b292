package sim

import (
	"fmt"
	"time"

	"mezzo/allocator"
	"mezzo/api/grant"
	"mezzo/api/ids"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/resources"
	"mezzo/api/services/spec"
	"mezzo/client/scheduler"
	"mezzo/components/services/core"
	"mezzo/components/services/messages"
	"mezzo/components/services/taskinfo"
	mastercore "mezzo/master/core"
)

const (
	// rivalName is the role, the ID and the stream of the rival.
	rivalName = "rival"
	// labelGap marks a task without a time limit that the rival launches on a gap offer. The master must refuse it.
	labelGap = "gap"
)

// rival is the greedy framework of another team. It fills each offer with small tasks, also the gaps. It lives for one term.
type rival struct {
	term     *term
	until    time.Duration // when it stops launching
	launched int
}

// startRival starts the rival for some time.
func startRival(w *world, a arguments) {
	if t := w.leader(); t != nil && t.rival == nil {
		t.rival = &rival{term: t, until: w.elapsed + a.duration(0)}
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
	for _, o := range ev.GetOffers().GetOffers() {
		a := core.Accept{Agent: o.GetAgentId().GetValue(), Host: o.GetHostname(), Launches: r.fill(o)}
		tasks, _ := messages.Tasks(a, taskinfo.Reference) // the specs are valid
		r.call(&wire.Call{Type: wire.Call_ACCEPT.Enum(), Accept: &wire.Call_Accept{
			OfferIds: []*v1.OfferID{o.GetId()}, Operations: messages.Operations(a, tasks), Filters: &v1.Filters{RefuseSeconds: new(1.0)},
		}})
	}
}

// fill returns as many tasks as fit into an offer. Each takes 4 CPUs for 5 to 30 s.
func (r *rival) fill(o *v1.Offer) (all []core.Launch) {
	w := r.term.w
	var wants []map[string]float64
	var taken [][]*v1.Resource
	for w.elapsed < r.until {
		wants = append(wants, map[string]float64{"cpus": 4, "mem": 64})
		more, ok := scheduler.TakeAll(o, wants...)
		if !ok {
			break
		}
		taken = more
	}
	for _, res := range taken {
		r.launched++
		job := spec.OneOff{Name: rivalName, Task: spec.Task{
			Image: spec.Image{Name: rivalName}, Labels: map[string]string{labelTakes: w.chance.between(5*time.Second, 30*time.Second).String()},
		}}
		if o.Gap != nil {
			job.Task.Labels[labelGap] = "true"
		}
		s, _ := job.AsService(func(string) bool { return false }) // it is valid
		all = append(all, core.Launch{Task: fmt.Sprint(rivalName, r.launched), Spec: s, OneOff: true, Resources: res})
	}
	return all
}

// setQuota performs "quota ROLE limit CPUS" and "quota ROLE lend CPUS". A loan is reclaimed within 10 s.
func setQuota(w *world, a arguments) {
	cpus := resources.Quantities{{Name: "cpus", Amount: resources.Scalar(1000 * a.number(2))}}
	q := allocator.Quota{Limit: cpus}
	if a.word(1) == "lend" {
		q = allocator.Quota{Guarantee: cpus, Lend: true, ReclaimAfter: 10 * time.Second}
		w.gangs.excused = true
	}
	if t := w.leader(); t != nil {
		t.step(mastercore.SetQuotas{Quotas: map[string]allocator.Quota{a.word(0): q}, Force: true}, w.must)
	}
}
