package sim

import (
	"fmt"
	"strings"
	"time"

	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/grant"
	"mezzo/client/scheduler/followup"
	"mezzo/internal/sorted"
	mastercore "mezzo/master/core"
	"mezzo/master/validation"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/messages"
	"mezzo/orchestrator/taskinfo"
)

// followUpInterval is how often the framework looks for calls to repeat.
const followUpInterval = 500 * time.Millisecond

// framework is a tenant's subscription at the master in the same process. It stands in for package client/scheduler.
type framework struct {
	tenant     *tenant
	id         string              // empty while the tenant has no services
	stream     mastercore.StreamID // empty before the SUBSCRIBE
	subscribed bool                // the core has got Subscribed
	pending    *followup.Tracker
}

func (f *framework) subscribe() {
	f.stream, f.pending = mastercore.StreamID(fmt.Sprint(f.tenant.chance.Uint32())), followup.New()
	info := messages.Framework(f.id, f.tenant.team)
	f.call(&wire.Call{Type: wire.Call_SUBSCRIBE.Enum(), Subscribe: &wire.Call_Subscribe{FrameworkInfo: info}}, nil)
}

// tearDown removes the framework, which the master may not know, and then calls done.
func (f *framework) tearDown(done func()) {
	t, id := f.tenant, f.id
	*f = framework{tenant: t}
	t.term.step(mastercore.Teardown{Framework: ids.FrameworkID(id)}, func(error) { done() })
}

// call makes a call. done, which may be nil, runs when the master has answered.
func (f *framework) call(call *wire.Call, done func()) {
	w := f.tenant.w
	call.FrameworkId = ids.FrameworkID(f.id).Proto()
	call = transfer(w, call)
	w.must(validation.Call(call))
	ev := mastercore.SchedulerCall{Stream: f.stream, Call: call, Grant: grant.Everything()}
	if err := ev.Prepare(); err != nil {
		panic("sim: a call of the services exceeds a bound: " + err.Error())
	}
	f.tenant.term.step(ev, func(err error) {
		w.must(err)
		if done != nil {
			done()
		}
	})
}

func (f *framework) followUp() {
	if f.subscribed {
		for _, call := range f.pending.Due(f.tenant.w.now) {
			f.call(call, nil)
		}
	}
}

// deliver passes an event of the master on to the core.
func (f *framework) deliver(stream mastercore.StreamID, ev *wire.Event) {
	t := f.tenant
	if stream != f.stream {
		return
	}
	post := func(e event.Event) {
		t.post(func() {
			if stream != f.stream {
				return
			}
			t.handle(e)
			f.subscribed = true
			if s, ok := e.(event.Status); ok {
				t.unacked = append(t.unacked, s.Status)
			}
		})
	}
	switch ev.GetType() {
	case wire.Event_SUBSCRIBED:
		post(event.Subscribed{})
	case wire.Event_OFFERS:
		post(event.Offers{Offers: ev.GetOffers().GetOffers()})
	case wire.Event_RESCIND:
		post(event.Rescind{Offer: ev.GetRescind().GetOfferId().GetValue()})
	case wire.Event_UPDATE:
		s := ev.GetUpdate().GetStatus()
		t.w.logf("status: %s %v %v %s", s.GetTaskId().GetValue(), s.GetState(), s.Reason, s.GetMessage())
		t.w.checks.checkStaysGone(s)
		f.pending.Updated(s)
		if s.GetState() == v1.TaskState_TASK_UNREACHABLE || s.GetReason() == v1.TaskStatus_REASON_AGENT_DRAINING {
			t.hurry()
		}
		post(event.Status{Status: s})
	case wire.Event_INVERSE_OFFERS, wire.Event_RESCIND_INVERSE_OFFER: // They announce a preemption, which no answer changes.
	case wire.Event_GANGS:
		for _, s := range ev.GetGangs().GetStatuses() {
			t.w.logf("gang: %s %v: %s", s.GetId(), s.GetState(), s.GetMessage())
			job, _, _ := strings.Cut(s.GetId(), "#")
			t.w.gangs.gathers[job] = s.GetState() == wire.Event_Gangs_Status_GATHERING
			post(messages.GangStatus(s))
		}
	case wire.Event_FAILURE:
		t.hurry()
	default:
		t.w.fail(Broken, "the simulation lacks the event %v", ev)
	}
}

// perform makes the calls for the core's effects, acknowledges updates, and then calls done.
func (f *framework) perform(e *effect.Effects, unacked []*v1.TaskStatus, done func()) {
	if !f.subscribed {
		done()
		return
	}
	for _, ref := range e.Verify {
		f.verify(ref)
	}
	f.tenant.w.gangs.checkLaunches(e)
	calls, err := CallsFor(f.tenant.team, e)
	f.tenant.w.must(err)
	for _, s := range unacked {
		f.tenant.w.ledger.saved(s)
		f.tenant.w.checks.saved(s)
		if len(s.GetUuid()) > 0 {
			ack := &wire.Call_Acknowledge{AgentId: s.GetAgentId(), TaskId: s.GetTaskId(), Uuid: s.GetUuid()}
			calls = append(calls, &wire.Call{Type: wire.Call_ACKNOWLEDGE.Enum(), Acknowledge: ack})
		}
	}
	var next func()
	next = func() {
		if len(calls) == 0 {
			done()
			return
		}
		call := calls[0]
		calls = calls[1:]
		f.pending.Sending(f.tenant.w.now, call)
		f.call(call, next)
	}
	next()
}

// CallsFor returns the calls of a team's framework, in the order that effect.Effects prescribes. The replay benchmark uses it too.
func CallsFor(team string, e *effect.Effects) (calls []*wire.Call, err error) {
	add := func(wanted bool, kind wire.Call_Type, call *wire.Call) {
		if wanted {
			call.Type = &kind
			calls = append(calls, call)
		}
	}
	for _, k := range e.Kill {
		add(true, wire.Call_KILL, &wire.Call{Kill: &wire.Call_Kill{TaskId: ids.TaskID(k.Task).Proto(), AgentId: ids.AgentID(k.Agent).Proto()}})
	}
	var tasks []*wire.Call_Reconcile_Task
	for _, r := range e.Reconcile {
		tasks = append(tasks, &wire.Call_Reconcile_Task{TaskId: ids.TaskID(r.Task).Proto(), AgentId: ids.AgentID(r.Agent).Proto()})
	}
	add(len(tasks) > 0, wire.Call_RECONCILE, &wire.Call{Reconcile: &wire.Call_Reconcile{Tasks: tasks}})
	add(e.ReconcileAll, wire.Call_RECONCILE, &wire.Call{Reconcile: &wire.Call_Reconcile{}})
	add(len(e.Resize) > 0, wire.Call_ACCEPT, &wire.Call{Accept: &wire.Call_Accept{Operations: messages.Resizes(e.Resize)}})
	for _, a := range e.Accept {
		infos, refused := messages.Tasks(a, taskinfo.Reference)
		if len(refused) > 0 {
			return nil, fmt.Errorf("task %s can't be built: %s", refused[0].Task, refused[0].Reason)
		}
		accept := &wire.Call_Accept{OfferIds: offerIDs(a.Offers), Operations: messages.Operations(a, infos), Filters: messages.Filter(a.Marked)}
		add(true, wire.Call_ACCEPT, &wire.Call{Accept: accept})
	}
	decline := &wire.Call_Decline{OfferIds: offerIDs(e.Decline), Filters: messages.Filter(false /* marked */)}
	add(len(e.Decline) > 0, wire.Call_DECLINE, &wire.Call{Decline: decline})
	decline = &wire.Call_Decline{OfferIds: offerIDs(e.DeclineMarked), Filters: messages.Filter(true /* marked */)}
	add(len(e.DeclineMarked) > 0, wire.Call_DECLINE, &wire.Call{Decline: decline})
	add(e.RequestGangs, wire.Call_REQUEST, messages.Request(team, e))
	add(e.Revive, wire.Call_REVIVE, &wire.Call{})
	add(e.Suppress, wire.Call_SUPPRESS, &wire.Call{})
	return calls, nil
}

func offerIDs(values []string) (all []*v1.OfferID) {
	for _, value := range values {
		all = append(all, ids.OfferID(value).Proto())
	}
	return all
}

// verify looks for a task in the history of its agent, as GET_HISTORY does. A disconnected agent gives no answer.
func (f *framework) verify(ref effect.TaskRef) {
	t := f.tenant
	for _, conn := range sorted.Keys(t.streams) {
		if s := t.streams[conn]; s.agentID == ref.Agent {
			s.send(func() {
				answer := event.Verified{Task: ref.Task, Unseen: !s.peer.host.disk.history[ref.Task]}
				s.peer.send(func() { t.post(func() { t.handle(answer) }) })
			})
		}
	}
}
