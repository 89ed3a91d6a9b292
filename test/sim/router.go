package sim

import (
	"net/netip"
	"slices"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	"mezzo/agent/traffic"
	"mezzo/api/mesos/ids"
	"mezzo/api/wire/link"
	"mezzo/api/wire/routes"
	"mezzo/network/view"
)

// router connects an agent's real view.View and traffic.Tracker, as the router of package agent does.
type router struct {
	agent    *agent
	view     *view.View
	tracker  traffic.Tracker[core.Effect]
	sinceAll []*routes.Local // the changes between a Hello and its Welcome; not nil during that time
	wake     alarm

	received  uint64                      // the number of an Update to acknowledge; 0: none
	applying  alarm                       // gives the kernel the changes of the view
	saving    alarm                       // writes the view to the disk
	snapshot  *view.Snapshot              // what the name server has
	frontends map[netip.Addr][]netip.Addr // what the kernel has: the backends by the address of their service
}

func newRouter(a *agent) *router {
	r := &router{agent: a, view: view.New(), snapshot: &view.Snapshot{}, frontends: map[netip.Addr][]netip.Addr{}}
	r.wake = alarm{owner: a.process, ring: func() { a.post(func() {}) }}
	r.applying = alarm{owner: a.process, ring: r.apply}
	r.saving = alarm{owner: a.process, ring: r.save}
	return r
}

func (r *router) restore() {
	w, data := r.agent.w, r.agent.host.disk.routes
	if data == nil {
		return
	}
	saved := decode[routes.Saved](w, data)
	w.must(r.view.Apply(saved.GetView()))
	var endpoints []traffic.Endpoint
	for _, l := range saved.GetLocals() {
		endpoints = append(endpoints, traffic.Endpoint{Owner: view.OwnerOf(l.GetOwner()), Local: localOf(l)})
	}
	r.report(r.tracker.Sync(w.now, endpoints))
	r.apply()
}

func localOf(l *routes.Local) view.Local {
	return view.Local{Address: routes.Addr(l.GetAddress()), Ready: l.GetReady()}
}

func (r *router) inNetwork() bool { return r.view.Config().Subnet.IsValid() || r.tracker.Len() > 0 }

// sync runs after each job of the loop. It returns the held signals that are due.
func (r *router) sync() []core.Effect {
	if !r.inNetwork() {
		return nil
	}
	c := r.agent.core
	changed := append(c.TakeChangedContainers(), r.tracker.ContainersOf(r.view.TakeChangedOwners())...)
	endpointsIn := func(id ids.ContainerID) []traffic.Endpoint { return r.describe(c.EndpointsIn(id)) }
	r.report(r.tracker.SyncChanged(r.agent.w.now, changed, endpointsIn))
	due := r.tracker.Release(r.agent.w.now)
	r.wake.follow(r.tracker.NextWake())
	return due
}

func (r *router) syncEndpoints() {
	r.report(r.tracker.Sync(r.agent.w.now, r.describe(slices.Collect(r.agent.core.Endpoints()))))
}

func (r *router) describe(all []core.Endpoint) (endpoints []traffic.Endpoint) {
	for _, e := range all {
		if c := r.agent.host.container(e.Container); c != nil && c.address.IsValid() {
			o := view.Owner{Framework: string(e.Framework), ID: e.ID}
			endpoints = append(endpoints, traffic.Endpoint{
				Owner: o, Container: e.Container, Local: view.Local{Address: c.address, Ready: e.Ready}, Backend: r.view.IsBackend(o),
			})
		}
	}
	return endpoints
}

func (r *router) report(report *routes.Report) {
	if report == nil {
		return
	}
	for _, l := range report.GetLocals() {
		r.view.SetLocal(view.OwnerOf(l.GetOwner()), localOf(l))
		r.changed()
	}
	if r.sinceAll != nil {
		r.sinceAll = append(r.sinceAll, report.GetLocals()...)
	}
	r.send(report)
}

func (r *router) send(report *routes.Report) {
	r.agent.send(&link.FromAgent{Message: &link.FromAgent_Routes{Routes: report}})
}

func (r *router) changed() {
	if r.applying.due.IsZero() {
		r.applying.setAfter(r.agent.host.chance.between(time.Millisecond, 50*time.Millisecond))
	}
	if r.saving.due.IsZero() {
		r.saving.setAfter(r.agent.host.chance.between(time.Second, 30*time.Second))
	}
}

func (r *router) apply() {
	c := r.view.Take()
	r.snapshot = c.Snapshot
	if c.All {
		clear(r.frontends)
	}
	for _, f := range c.Frontends {
		r.frontends[f.Address] = f.Backends
	}
	for _, address := range c.RemovedFrontends {
		delete(r.frontends, address)
	}
	if r.received != 0 {
		r.send(&routes.Report{Applied: r.received})
		r.received = 0
	}
}

func (r *router) save() {
	w, d := r.agent.w, &r.agent.host.disk
	all, err := r.view.Export()
	w.must(err)
	if r.view.Config().Subnet.IsValid() {
		d.olderRoutes, d.routes = d.routes, w.encode(&routes.Saved{View: all, Locals: r.tracker.All()})
	}
}

// resume returns the router's part of a Hello.
func (r *router) resume() *routes.Resume {
	r.syncEndpoints()
	r.sinceAll = []*routes.Local{}
	if !r.inNetwork() {
		return nil
	}
	resume := r.view.Resume()
	resume.Locals = r.tracker.All()
	if n := r.tracker.Number(); !r.tracker.IsConfirmed(n) {
		resume.Number = n
	}
	return resume
}

func (r *router) attached() {
	if len(r.sinceAll) > 0 {
		r.send(&routes.Report{Number: r.tracker.Number(), Locals: r.sinceAll})
	}
	r.sinceAll = nil
}

func (r *router) detached() { r.received = 0 }

func (r *router) update(u *routes.Update) {
	w := r.agent.w
	if u.GetConfirmed() != 0 {
		r.tracker.Confirm(w.now, u.GetConfirmed())
	}
	if u.GetNumber() == 0 && u.GetPlan() == nil {
		return
	}
	w.must(r.view.Apply(u))
	r.received = max(r.received, u.GetNumber())
	r.changed()
}

// holds reports whether an effect would stop a task that still gets traffic. If so, sync returns the effect later.
func (r *router) holds(effect core.Effect) bool {
	e, ok := effect.(core.Act)
	return ok && (e.Do == task.SendTERM || e.Do == task.SendKILL) && r.tracker.Hold(r.agent.w.now, traffic.Target{Container: e.Container}, e)
}
