package agent

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/core"
	"mezzo/agent/inbox"
	"mezzo/agent/traffic"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/network/request"
	"mezzo/api/wire/link"
	"mezzo/api/wire/routes"
	"mezzo/internal/atomicfile"
	"mezzo/network"
	"mezzo/network/view"
)

// Network is this machine's part of the cluster network.
type Network interface {
	// Apply returns once the kernel, the name server and the HTTPS proxy have a change of the view. Calls don't overlap.
	// After an error, the next change has everything.
	Apply(view.Change) error
	// SaveView keeps an encoded routes.Saved, so that names resolve while the agent is down or frozen.
	SaveView(saved []byte) error
	// MachineNetworks returns the networks that the cluster's range should avoid.
	MachineNetworks() []netip.Prefix
	// PublicKey returns the agent's key for WireGuard, or the zero value if it can't encrypt. renew replaces the key first.
	PublicKey(renew bool) routes.Key
	// Problems returns what is wrong with the network. It does not wait for the kernel.
	Problems() []network.Problem
	// Repairs returns the number of objects that the network has repaired.
	Repairs() int64
	// ClosedPorts returns the ports that the machine's firewall closes. It does not wait for the kernel.
	ClosedPorts() []*routes.PortRange
	// WatchProblems sets a function that is called when the problems or the closed ports change. It must not block.
	WatchProblems(changed func())
	// CheckPort returns why the machine does not forward a published port.
	CheckPort(ip netip.Addr, port uint16, udp bool) error
}

const (
	// applyRetry is the time after which the agent gives the Network the whole view, if a change has failed.
	applyRetry = 5 * time.Second
	// savePauseFactor limits the time spent on saving the view: a save that took d is followed by a pause of that many d.
	savePauseFactor = 20
	// shortestSavePause lets the changes of many short tasks share one save.
	shortestSavePause = 100 * time.Millisecond
)

// router is the part of the loop that keeps the agent in the cluster network. It reports the agent's endpoints to the
// master, passes the master's updates on to the Network, and delays the signals of tasks that get traffic. Until the
// master has given the agent a subnet, it reports only problems and closed ports.
type router struct {
	*inbox.Inbox
	log       *slog.Logger                     // the agent's log
	core      *core.Core                       // knows the endpoints
	step      func(core.Event)                 // applies an event to the core
	master    *uplink                          // messages to the master
	network   Network                          // nil in tests without one
	path      string                           // the file of the saved view
	addressOf func(ids.ContainerID) netip.Addr // returns a container's address in the cluster network, if it has one

	hasSockets func(ids.ContainerID) bool // see newSocketCheck

	view    *view.View                   // what the agent knows of the cluster network
	tracker traffic.Tracker[core.Effect] // the agent's endpoints, and the signals that wait
	renamed map[ids.ContainerID]bool     // the containers for which the view may have other host names than the core
	waiters []waiter                     // launches that wait for a confirmation, oldest first
	timer   *time.Timer                  // wakes the loop; nil until it is needed

	sinceAll []*routes.Local // the changes between a Hello and its Welcome; not nil during that time
	updates  updates         // the way of changes into the Network

	problemsChanged atomic.Bool // the master lacks the latest problems; any goroutine may set it
}

// updates tracks the one worker that saves the view and applies its changes.
type updates struct {
	busy             bool          // the worker runs
	changed, unsaved bool          // the view has changes that the worker has not been given, to apply and to save
	received         uint64        // the number of an Update among them, to acknowledge on the current stream; 0: none
	nextSave         time.Time     // the earliest time of the next save
	encrypted        bool          // the saved view is that of an encrypted cluster
	blocks           routes.Blocks // the agent's further blocks in the saved view
	retry            time.Time     // when to apply the whole view; zero unless the last change has failed
}

// waiter is a launch that goes on when the report with this number is confirmed.
type waiter struct {
	number    uint64
	confirmed chan struct{}
}

func newRouter(l *loop, d Deps) *router {
	r := &router{
		Inbox: l.Inbox, log: l.log, core: l.core, step: l.step, master: l.master, network: d.Network, view: view.New(),
		path: filepath.Join(l.cfg.WorkDir, "meta", "routes"), hasSockets: newSocketCheck(d.Containers),
		renamed: map[ids.ContainerID]bool{},
		addressOf: func(id ids.ContainerID) netip.Addr {
			if ns := d.Containers.Network(id); ns != nil && ns.Cluster != nil {
				return ns.Cluster.Address
			}
			return netip.Addr{}
		},
	}
	if r.network != nil {
		r.network.WatchProblems(func() {
			r.problemsChanged.Store(true)
			r.TryPost(func() {}) // a full inbox wakes the loop anyway
		})
	}
	return r
}

// restore applies the view that an earlier process saved, so that names resolve before a master answers. It must be
// called before the containers are recovered.
func (r *router) restore() {
	if r.core.View().Agent.GetId() == nil { // a new agent does not inherit the subnet of a removed one
		_ = atomicfile.Remove(r.path) // it rarely exists
		return
	}
	data, err := os.ReadFile(r.path)
	saved, restored := &routes.Saved{}, view.New()
	if err == nil {
		err = errors.Join(proto.Unmarshal(data, saved), restored.Apply(saved.GetView()))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("can't read the saved view of the cluster network; waiting for the master's", "err", err)
	}
	if err != nil || !restored.Config().Subnet.IsValid() {
		return
	}
	r.view = restored
	r.updates.encrypted, r.updates.blocks = restored.Config().Encrypted, restored.Blocks()
	// The kernel still sends traffic to these. The first sync corrects them.
	var endpoints []traffic.Endpoint
	for _, l := range saved.GetLocals() {
		endpoints = append(endpoints, traffic.Endpoint{Owner: view.OwnerOf(l.GetOwner()), Local: view.LocalOf(l)})
	}
	r.report(r.tracker.Sync(time.Now(), endpoints))
	r.applied(time.Now(), r.apply(r.view.TakeAll()))
}

// sync runs after each event of the loop. It returns the held effects that are due.
func (r *router) sync() []core.Effect {
	if r.problemsChanged.Swap(false) {
		r.reportProblems()
	}
	if !r.view.Config().Subnet.IsValid() && r.tracker.Len() == 0 {
		r.core.TakeChangedContainers() // the first subnet makes the router look at all
		return nil
	}
	now := time.Now()
	r.syncChanged(now)
	due := r.tracker.Release(now)
	r.startWorker(now)
	r.resetTimer()
	return due
}

// syncEndpoints reports the changes of all endpoints.
func (r *router) syncEndpoints(now time.Time) {
	r.report(r.tracker.Sync(now, r.describe(slices.Collect(r.core.Endpoints()))))
}

// syncChanged is like syncEndpoints, but looks only at the containers that the core or the view has changed, and at those that have
// got an address.
func (r *router) syncChanged(now time.Time, addressed ...ids.ContainerID) {
	changed := slices.Concat(addressed, r.core.TakeChangedContainers(), r.tracker.ContainersOf(r.view.TakeChangedOwners()))
	r.report(r.tracker.SyncChanged(now, changed, func(id ids.ContainerID) []traffic.Endpoint {
		delete(r.renamed, id)
		return r.describe(r.core.EndpointsIn(id))
	}))
}

// describe returns those of the endpoints that have an address, with what the view knows of them. It adds to r.renamed.
func (r *router) describe(all []core.Endpoint) (endpoints []traffic.Endpoint) {
	for _, e := range all {
		address, o := r.addressOf(e.Container), ownerOf(e)
		if !address.IsValid() {
			continue
		}
		names, isKnown := r.view.RoutesOf(o)
		if isKnown && names != e.Routes {
			r.renamed[e.Container] = true
		}
		local := view.Local{Address: address, Ready: e.Ready, Fallback: e.Fallback}
		endpoints = append(endpoints, traffic.Endpoint{
			Owner: o, Container: e.Container, Local: local, Backend: r.view.IsBackend(o), Routes: names,
		})
	}
	return endpoints
}

func ownerOf(e core.Endpoint) view.Owner {
	return view.Owner{Framework: string(e.Framework), ID: e.ID, Executor: e.Executor}
}

// report applies a report, which may be nil, to the agent's own view, and sends it.
func (r *router) report(report *routes.Report) {
	if report == nil {
		return
	}
	for _, l := range report.GetLocals() {
		r.view.SetLocal(view.OwnerOf(l.GetOwner()), view.LocalOf(l))
		r.updates.changed, r.updates.unsaved = true, true
	}
	if r.sinceAll != nil {
		r.sinceAll = append(r.sinceAll, report.GetLocals()...)
	}
	r.send(report)
}

func (r *router) reportProblems() {
	all, list := r.network.Problems(), &routes.Problems{Closed: r.network.ClosedPorts()}
	for _, p := range all[:min(len(all), routes.MaxProblems)] {
		list.Problems = append(list.Problems, &routes.Problem{Text: routes.ProblemText(p.Text), Port: uint32(p.Port), Udp: p.UDP})
	}
	r.send(&routes.Report{Problems: list})
}

func (r *router) send(report *routes.Report) {
	r.master.send(&link.FromAgent{Message: &link.FromAgent_Routes{Routes: report}})
}

func (r *router) resetTimer() {
	at, ok := r.tracker.NextWake()
	consider := func(t time.Time) {
		if !ok || t.Before(at) {
			at, ok = t, true
		}
	}
	if u := r.updates; !u.busy && u.unsaved {
		consider(u.nextSave)
	}
	if u := r.updates; !u.busy && !u.retry.IsZero() {
		consider(u.retry)
	}
	switch {
	case ok && r.timer == nil:
		r.timer = time.AfterFunc(time.Until(at), func() { r.TryPost(func() {}) }) // a full inbox wakes the loop anyway
	case ok:
		r.timer.Reset(time.Until(at))
	case r.timer != nil:
		r.timer.Stop()
	}
}

// startWorker saves the view and applies its changes, if there is a need and the previous worker has finished.
func (r *router) startWorker(now time.Time) {
	u := &r.updates
	switched := u.encrypted != r.view.Config().Encrypted || !slices.Equal(u.blocks, r.view.Blocks())
	retry, save := !u.retry.IsZero() && !now.Before(u.retry), switched || u.unsaved && !now.Before(u.nextSave)
	if u.busy || !u.changed && !retry && !save {
		return
	}
	take := r.view.Take
	if !u.retry.IsZero() {
		take = r.view.TakeAll
	}
	change, received, stream := take(), u.received, r.master.stream
	var saved *routes.Saved
	if save {
		start := time.Now()
		saved = r.export()
		u.unsaved = false
		u.encrypted, u.blocks = change.Config.Encrypted, change.Blocks
		u.nextSave = now.Add(max(shortestSavePause, savePauseFactor*time.Since(start)))
	}
	u.busy, u.changed = true, false
	u.received = 0
	r.Go(func() {
		if switched {
			r.dropSaved()
		}
		r.save(saved)
		err := r.apply(change)
		r.PostResult(func() {
			u.busy = false
			r.applied(time.Now(), err)
			if received != 0 && stream == r.master.stream { // also after an error: other agents must not wait for this one
				r.send(&routes.Report{Applied: received})
			}
		})
	})
}

func (r *router) apply(c view.Change) error {
	if r.network == nil || c.IsEmpty() {
		return nil
	}
	return r.network.Apply(c)
}

func (r *router) applied(now time.Time, err error) {
	if err == nil {
		r.updates.retry = time.Time{}
		return
	}
	if r.updates.retry.IsZero() {
		r.log.Warn("can't update the cluster network on this machine; retrying", "err", err)
	}
	r.updates.retry = now.Add(applyRetry)
}

func (r *router) export() *routes.Saved {
	all, err := r.view.Export()
	if err != nil {
		r.log.Warn("can't save the view of the cluster network", "err", err)
		return nil
	}
	return &routes.Saved{View: all, Locals: r.tracker.All()}
}

// dropSaved removes the saved view, and waits for the disk. If a view from before the cluster began to encrypt outlived a
// crash or a full disk, the next process would send clear text. With a view that lacks a block, it would cut off the tasks there.
func (r *router) dropSaved() {
	err := os.Remove(r.path)
	if err == nil {
		err = atomicfile.SyncDir(filepath.Dir(r.path))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("can't remove the saved view of the cluster network", "err", err)
	}
}

// save writes the view, unless it is nil. It does not wait for the disk: after a crash of the machine no task is left
// that needs it.
func (r *router) save(saved *routes.Saved) {
	if saved == nil {
		return
	}
	data, err := proto.Marshal(saved)
	if err == nil {
		err = atomicfile.WriteUnsynced(r.path, data, 0o600)
	}
	if err == nil && r.network != nil {
		err = r.network.SaveView(data)
	}
	if err != nil {
		r.log.Warn("can't save the view of the cluster network", "err", err)
	}
}

// resume returns the router's part of a Hello.
func (r *router) resume() *routes.Resume {
	r.syncEndpoints(time.Now())
	r.sinceAll = []*routes.Local{}
	if !r.view.Config().Subnet.IsValid() && r.tracker.Len() == 0 {
		return nil
	}
	resume := r.view.Resume()
	resume.Locals = r.tracker.All()
	if n := r.tracker.Number(); !r.tracker.IsConfirmed(n) { // otherwise a new leader would have to confirm for all agents
		resume.Number = n
	}
	return resume
}

// machineNetworks returns the networks of the machine for a Hello. It asks the kernel, so it must not run on the loop.
func (r *router) machineNetworks() (networks []*routes.Prefix) {
	if r.network == nil {
		return nil
	}
	for _, p := range r.network.MachineNetworks() {
		networks = append(networks, routes.NewPrefix(p))
	}
	return networks
}

// tunnel returns the agent's end of the tunnel for a Hello. It asks the kernel, so it must not run on the loop. An agent without
// an ID gets a new key each time, because a master may have registered an earlier Hello under an ID that never arrived.
func (r *router) tunnel(h *link.Hello) *routes.Tunnel {
	if r.network == nil {
		return nil
	}
	return &routes.Tunnel{Key: r.network.PublicKey(h.GetAgent().GetId() == nil).Bytes()}
}

// attached sends what has changed since the Hello.
func (r *router) attached() {
	if len(r.sinceAll) > 0 {
		r.send(&routes.Report{Number: r.tracker.Number(), Locals: r.sinceAll})
	}
	r.sinceAll = nil
	if r.network != nil && len(r.network.Problems())+len(r.network.ClosedPorts()) > 0 {
		r.reportProblems()
	}
}

func (r *router) detached() { r.updates.received = 0 }

// update applies a master's Update.
func (r *router) update(u *routes.Update) {
	now := time.Now()
	if u.GetConfirmed() != 0 {
		r.tracker.Confirm(now, u.GetConfirmed())
		r.wakeLaunches()
	}
	if u.GetNumber() == 0 && u.GetPlan() == nil {
		return
	}
	if r.master.stream == nil { // it came in place of a Welcome
		return
	}
	if err := r.view.Apply(u); err != nil {
		r.master.stream.fail(err) // the next stream begins with what the view really has
		return
	}
	r.updates.received = max(r.updates.received, u.GetNumber())
	r.updates.changed, r.updates.unsaved = true, true
	if u.GetPlan() != nil { // the agent may not have had a subnet before
		r.syncEndpoints(now)
	}
	r.followRoutes(now)
}

// followRoutes tells the core of the tasks whose host names the master has changed.
func (r *router) followRoutes(now time.Time) {
	r.syncChanged(now) // from here on, the tasks do not count as routed
	var changes []core.RoutesChanged
	for _, id := range slices.Sorted(maps.Keys(r.renamed)) {
		for _, e := range r.core.EndpointsIn(id) {
			if names, isKnown := r.view.RoutesOf(ownerOf(e)); isKnown && names != e.Routes {
				changes = append(changes, core.RoutesChanged{Container: id, Routes: names})
			}
		}
	}
	for _, change := range changes {
		r.step(change)
	}
}

// describeRoutes adds to the result of a check what the agent knows about the routes to its container.
func (r *router) describeRoutes(result *core.PortsChecked) {
	result.Routed = r.tracker.IsRouted(result.Container)
	if names, isKnown := r.view.RoutesOf(r.tracker.OwnerIn(result.Container)); isKnown {
		result.Routes = &names
	}
}

func (r *router) wakeLaunches() {
	r.waiters = slices.DeleteFunc(r.waiters, func(w waiter) bool {
		confirmed := r.tracker.IsConfirmed(w.number)
		if confirmed {
			close(w.confirmed)
		}
		return confirmed
	})
}

// announce is called from a worker when a container with these ports has its address. It returns when all agents in the
// container's networks admit that address, so that the task can connect at once, or after traffic.Patience.
//
// Errors: errs.Conflict if this machine can't forward a published port.
func (r *router) announce(ctx context.Context, container ids.ContainerID, ports []request.Port) error {
	confirmed := make(chan struct{})
	_, err := inbox.Ask(ctx, r.Inbox, func() bool {
		r.syncChanged(time.Now(), container)
		r.waiters = append(r.waiters, waiter{r.tracker.Number(), confirmed})
		r.wakeLaunches()
		return true
	})
	if err != nil {
		return err
	}
	select {
	case <-confirmed:
	case <-time.After(traffic.Patience):
	case <-ctx.Done():
		return ctx.Err()
	}
	for _, p := range ports {
		// Connecting has bound a mapped port. A site does not need this agent's proxy, because the other agents serve it too.
		if p.Scope == request.Mapped || p.Host != "" || r.network == nil {
			continue
		}
		if err := r.network.CheckPort(p.IP, p.Port, p.UDP); err != nil {
			return err
		}
	}
	return nil
}
