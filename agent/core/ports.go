package core

import (
	"cmp"
	"slices"
	"time"

	"mezzo/agent/core/task"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/network/request"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/readiness"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/sites"
)

// The first check of a task's ports comes before a rollout ends, so that `mezzo up` can show its result. Each further
// wait is a quarter longer, up to maxPortWait. While a port is closed, the limit is closedPortWait, so that the warning ends
// soon after a slow start, as after a reboot.
const (
	firstPortWait  = 3 * time.Second
	maxPortWait    = time.Minute
	closedPortWait = 5 * time.Second
)

// firstAwaitedWait replaces firstPortWait for a task that gets no traffic until it listens. Each further wait is a tenth longer, so
// the checks delay its start by about a tenth.
const firstAwaitedWait = 100 * time.Millisecond

// sitePortWait limits the wait for a task with a host name, which stops being ready if it closes the port of that name. `mezzo up`
// relies on this limit.
const sitePortWait = time.Second

// firstQuietWait replaces firstPortWait while a task publishes no port and listens on none. Each further wait is a tenth longer. An
// update protects only the ports that the agent has seen, so the agent must notice a server soon after its start.
const firstQuietWait = time.Second

// optionalWait is how long a task that listens on some port is given to open those of labels.OptionalPorts too.
const optionalWait = 10 * time.Second

// maxUnpublished limits the ports in labels.Listening that a task does not publish. The lowest ones count.
const maxUnpublished = 16

// CheckPorts is the effect that asks on which ports a container listens. The shell answers with PortsChecked.
type CheckPorts struct {
	Container ids.ContainerID
	Ports     []request.Port // their targets should be open
	Visits    []sites.Route  // the host names for which to request "/", if their ports are open
}

// PortsChecked is the event with the result of CheckPorts.
type PortsChecked struct {
	Container ids.ContainerID
	Missing   string           // the value for labels.NotListening; empty if the container listens on all of CheckPorts.Ports
	Reason    reasons.Code     // the code for Missing
	Served    []int            // all TCP ports on which other tasks can connect to it, sorted
	Hidden    []int            // the TCP ports that are open only at a loopback address or only for IPv6, sorted
	Routed    bool             // its endpoint is ready, and the master has confirmed that all agents that answer send it traffic
	Answers   []SiteAnswer     // the results of some of CheckPorts.Visits
	Routes    *sites.RouteList // its host names in the agent's view of the network; nil if the view lacks it
	Unknown   bool             // the check has failed, and the other results have no meaning
}

func (CheckPorts) isEffect()  {}
func (PortsChecked) isEvent() {}

// portWatch schedules the checks of a task's ports, and keeps their results. The zero value schedules no checks.
type portWatch struct {
	watched   bool            // the task belongs to a service, and is in the cluster network
	published []request.Port  // may be empty
	sites     []int           // the ports to which the task's host names lead
	expected  labels.PortList // the task's label labels.AwaitPorts
	optional  labels.PortList // the task's label labels.OptionalPorts

	wait    time.Duration // before the next check; 0 until the task runs
	due     time.Time     // of the next check; zero while one is under way
	missing string        // the last result, as in PortsChecked
	reason  reasons.Code  // the code for missing

	served  labels.PortList // the value for labels.Listening
	awaited labels.PortList // the closed ports of sites, and those of expected that were never open and are not excused
	opened  time.Time       // since when served has not been empty, as far as this agent process knows
	excused labels.PortList // the ports of optional that the next check no longer asks for; see excuse
	// unrouted is set for a task with a host name until it awaits no port, and the proxies of all agents have its route. Its
	// endpoint may be ready meanwhile, but its status is not, so that no old task stops and no `mezzo up` ends too early.
	unrouted bool

	unanswered  []sites.Route   // what is left of the label labels.AwaitAnswers; their ports are in awaited
	routes      sites.RouteList // the task's host names: those of its launch, until the master changes them
	rerouting   bool            // routes has changed, and not all agents are known to have it
	routesLabel string          // the value for labels.Routes; empty until routes has changed
}

// newPortWatch watches only the tasks of the built-in scheduler's services. Other frameworks don't expect these updates.
func newPortWatch(info *v1.TaskInfo) portWatch {
	if labels.Value(info.GetLabels(), labels.Project) == "" || !isService(info) || info.GetExecutor() != nil {
		return portWatch{}
	}
	r, _ := request.OfTask(info, nil) // an invalid task has no networks
	if len(r.Networks) == 0 {
		return portWatch{}
	}
	list := func(key string) labels.PortList {
		return labels.ListPorts(labels.PortList(labels.Value(info.GetLabels(), key)).Ports())
	}
	w := portWatch{watched: true, published: r.Ports, expected: list(labels.AwaitPorts), optional: list(labels.OptionalPorts)}
	var named []sites.Route
	for _, p := range r.Ports {
		if p.Host != "" {
			named = append(named, sites.Route{Name: p.Host, Port: int(p.Target)})
		}
	}
	w.setRoutes(sites.ListRoutes(named))
	w.unanswered = sites.RouteList(labels.Value(info.GetLabels(), labels.AwaitAnswers)).Routes()
	w.awaited = labels.ListPorts(append(w.expected.Ports(), w.sites...))
	w.unrouted = len(w.sites) > 0
	return w
}

// restore takes the results from the task's newest status, after a restart of the agent.
func (w *portWatch) restore(newest *v1.TaskStatus) {
	f := readiness.Of(newest)
	w.missing, w.reason, w.served = f.NotListening, f.PortReason, f.Listening
	if newest.GetState() == v1.TaskState_TASK_RUNNING { // Before that, the task awaits all ports of its launch.
		w.awaited = f.Unopened
		w.unrouted = w.unrouted && w.awaited != ""
		w.unanswered = slices.DeleteFunc(w.unanswered, func(r sites.Route) bool { return !slices.Contains(w.awaited.Ports(), r.Port) })
		w.routesLabel = labels.Value(newest.GetLabels(), labels.Routes)
	}
}

// schedule sets the time of the next check. Unless the task's start waits for it, that is a whole number of seconds after beat, so that
// the checks of all tasks share one wake-up of the agent. A zero beat turns that off.
func (w *portWatch) schedule(now, beat time.Time) {
	isUrgent := w.awaited != "" || w.unrouted || w.rerouting
	switch {
	case isUrgent:
		w.wait = max(w.wait*11/10, firstAwaitedWait)
	case len(w.published) == 0 && w.served == "":
		w.wait = min(max(w.wait*11/10, firstQuietWait), maxPortWait)
	default:
		w.wait = min(max(w.wait*5/4, firstPortWait), maxPortWait)
	}
	if w.missing != "" || w.awaited != "" || w.rerouting {
		w.wait = min(w.wait, closedPortWait)
	}
	if len(w.sites) > 0 {
		w.wait = min(w.wait, sitePortWait)
	}
	w.due = now.Add(w.wait)
	if !isUrgent && !beat.IsZero() { // The wait is at least a second, so the result is after now.
		w.due = beat.Add(w.due.Sub(beat).Truncate(time.Second))
	}
}

// checkPorts emits CheckPorts for a running task if that is due.
func (c *Core) checkPorts(e *taskEntry) {
	switch w := &e.container.ports; {
	case !w.watched || e.life.State() != task.Running:
	case w.wait == 0:
		w.schedule(c.now, c.cfg.Beat)
	case !w.due.IsZero() && !w.due.After(c.now):
		w.due = time.Time{}
		c.emit(CheckPorts{e.container.id, w.wanted(), w.unanswered})
	}
}

// wanted returns the ports that should be open: the published ones, and the expected ones until the task has opened those.
func (w *portWatch) wanted() []request.Port {
	if w.awaited == "" {
		return w.published
	}
	all := slices.Clone(w.published)
	for _, port := range w.expected.Without(w.excused).Ports() {
		if !w.publishes(port) {
			all = append(all, request.Port{Target: uint16(port)})
		}
	}
	return all
}

func (w *portWatch) publishes(target int) bool {
	return slices.ContainsFunc(w.published, func(p request.Port) bool { return !p.UDP && int(p.Target) == target })
}

// portsChecked sends a status update if the result of the check has changed.
func (c *Core) portsChecked(ev PortsChecked) {
	e := c.taskIn(ev.Container)
	if e == nil || e.life.State() != task.Running {
		return
	}
	w, changed := &e.container.ports, false
	switch {
	case ev.Routes != nil && *ev.Routes != w.routes: // The agent has restarted, and has checked the ports of the launch.
		w.reroute(*ev.Routes)
	case !ev.Unknown:
		changed = w.record(c.now, ev)
		changed = w.confirmRoutes(ev) || changed
	}
	w.schedule(c.now, c.cfg.Beat)
	e.touch(c)
	if changed {
		e.stream.Supersede(v1.TaskState_TASK_RUNNING)
		c.stepTask(e, task.StatusChanged{})
	}
}

// record takes the result of a check, and reports whether the task's status changes.
func (w *portWatch) record(now time.Time, ev PortsChecked) bool {
	w.noteAnswers(&ev)
	served := w.listening(ev.Served)
	needed := append(w.awaited.Without(w.excused).Ports(), w.sites...)
	closed := slices.DeleteFunc(needed, func(port int) bool { return has(ev.Served, port) })
	awaited := labels.ListPorts(append(closed, w.unansweredPorts()...))
	unrouted := len(w.sites) > 0 && (awaited != "" || w.unrouted && !ev.Routed)
	if unrouted && awaited == "" && w.awaited != "" { // The route takes only moments.
		w.wait = 0
	}
	w.excuse(now, served, ev.Hidden)
	if served == w.served && awaited == w.awaited && unrouted == w.unrouted {
		// The first status has said that the task awaits its ports. To repeat that would cost each start a further update.
		justStarted := awaited != "" && ev.Reason == reasons.NotListening && w.missing == ""
		if ev.Missing == w.missing || justStarted {
			return false
		}
	}
	w.missing, w.reason, w.served = ev.Missing, ev.Reason, served
	w.awaited, w.unrouted = awaited, unrouted
	return true
}

func has(sorted []int, port int) bool {
	_, found := slices.BinarySearch(sorted, port)
	return found
}

// listening returns the value for labels.Listening, given the ports that are served now.
func (w *portWatch) listening(served []int) labels.PortList {
	var published, others []int
	for _, p := range w.published {
		if !p.UDP && has(served, int(p.Target)) {
			published = append(published, int(p.Target))
		}
	}
	// A server that has closed all its published ports is broken or restarts. One that has closed only some may open them only at times.
	if len(published) == 0 {
		published = slices.DeleteFunc(w.served.Ports(), func(port int) bool { return !w.publishes(port) })
	}
	for _, port := range served {
		if len(others) >= min(maxUnpublished, labels.MaxPorts-len(published)) {
			break
		}
		if !w.publishes(port) {
			others = append(others, port)
		}
	}
	return labels.ListPorts(append(published, others...))
}

// excuse decides which optional ports the task no longer has to open. A task that listens nowhere gets no excuse. Neither does a
// port that is hidden, because the program then means to serve it. The other ports are excused after optionalWait, or at once if
// the task has picked another random port.
func (w *portWatch) excuse(now time.Time, served labels.PortList, hidden []int) {
	if served == "" {
		w.opened = time.Time{}
		return
	}
	w.opened = cmp.Or(w.opened, now)
	hasWaited := now.Sub(w.opened) >= optionalWait
	pickedAnother := slices.ContainsFunc(served.Without(w.expected).Ports(), labels.MayBeRandom)
	w.excused = labels.ListPorts(slices.DeleteFunc(w.optional.Ports(), func(port int) bool {
		isReplaced := pickedAnother && labels.MayBeRandom(port)
		return has(hidden, port) || !hasWaited && !isReplaced
	}))
}
