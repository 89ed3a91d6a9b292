package routing_test

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/network/request"
	"mezzo/api/mesos/resources"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/routes"
	"mezzo/master/registry"
	"mezzo/master/roster"
	"mezzo/master/routing"
	"mezzo/network/view"
)

// world is a leading master, its registry, and agents with real views.
type world struct {
	t      *testing.T
	now    time.Time
	cfg    routing.Config
	table  *routing.Table
	stored map[string][]byte // the registry
	agents []*agent
	tasks  map[string]*task // by ID, until their containers are gone
	trust  bool             // the master believes agents about endpoints that it lacks

	upgrading bool // some machine still runs the previous release
}

type agent struct {
	id       ids.AgentID
	ip       string
	state    roster.State
	view     *view.View
	networks []*routes.Prefix // those of its machine
	tunnel   *routes.Tunnel   // for its Hello
	// kernel is the sum of the view's Changes: a line of text for each peer, member, frontend and port.
	kernel map[string]string

	connected bool
	frozen    bool             // it neither reads nor writes
	inbox     []*routes.Update // sent, and not yet applied
	parts     int              // how many parts it has been sent, and their size
	bytes     int
	// number is that of its last report, and confirmed that of the last confirmation.
	number, confirmed uint64
	lastHost          uint32 // the last address that it gave a task, within its subnet
}

type task struct {
	id, principal string
	agent         *agent
	request       request.Request
	info          *v1.TaskInfo
	view.Local
	ended bool
}

func (k *task) owner() view.Owner { return view.Owner{Framework: k.principal, ID: k.id} }

func (k *task) launch() routing.Launch {
	f := &v1.FrameworkInfo{Id: &v1.FrameworkID{Value: &k.principal}, Principal: &k.principal}
	return routing.Launch{Agent: k.agent.id, Framework: f, Role: "*", Tasks: []routing.Task{k.info}}
}

func newWorld(t *testing.T, agents int, cidr string) *world {
	w := &world{t: t, now: time.Unix(1e9, 0), stored: map[string][]byte{}, tasks: map[string]*task{}}
	w.cfg = routing.Config{MasterPort: 5050, State: func(id ids.AgentID) roster.State {
		return w.agents[slices.IndexFunc(w.agents, func(a *agent) bool { return a.id == id })].state
	}}
	w.cfg.IsCurrent = func() bool { return !w.upgrading }
	w.must(w.cfg.Range.UnmarshalText([]byte(cidr))) // empty: the masters choose
	w.failOver()
	for range agents {
		w.addAgent()
	}
	return w
}

func (w *world) addAgent() *agent {
	n := len(w.agents) + 1
	a := &agent{id: ids.AgentID(fmt.Sprint("a", n)), ip: fmt.Sprint("192.0.2.", n), view: view.New(), kernel: map[string]string{}}
	w.agents = append(w.agents, a)
	w.connect(a)
	return a
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// commit saves the master's records, and checks its invariants.
func (w *world) commit() {
	w.t.Helper()
	for _, c := range w.table.TakeChanges() {
		w.stored[c.Name] = c.Value
		if c.Value == nil {
			delete(w.stored, c.Name)
		}
	}
	w.must(w.table.Verify(func(_ ids.AgentID, o *routes.Owner) bool { return w.isLive(o) }))
}

func (w *world) isLive(o *routes.Owner) bool {
	k := w.tasks[string(o.GetId())]
	return k != nil && !k.ended
}

// failOver starts a new leader, to which no agent is connected yet.
func (w *world) failOver() {
	state := registry.NewState()
	for _, name := range slices.Sorted(maps.Keys(w.stored)) {
		w.must(state.Add(registry.Change{Name: name, Value: w.stored[name]}))
	}
	for _, a := range w.agents {
		a.connected, a.inbox = false, nil
		if a.state == roster.Registered {
			a.state = roster.Recovered
		}
	}
	w.table = routing.New(w.now, w.cfg, state.Network)
	w.commit()
}

func (w *world) sortedTasks() (all []*task) {
	for _, id := range slices.Sorted(maps.Keys(w.tasks)) {
		all = append(all, w.tasks[id])
	}
	return all
}

func (w *world) connect(a *agent) {
	w.disconnect(a)
	described := routing.Agent{
		ID: a.id, IP: a.ip, Port: 5051, Networks: a.networks, Tunnel: a.tunnel, IsLive: w.isLive,
		Info: &v1.AgentInfo{Hostname: proto.String(string(a.id)), Resources: resources.MustParse("ports:[31000-32000]").Proto()},
	}
	if a.view.Config().Subnet.IsValid() {
		described.Resume = a.view.Resume()
		described.Resume.Number = a.number
		for _, k := range w.sortedTasks() {
			if k.agent == a && k.Address.IsValid() {
				described.Resume.Locals = append(described.Resume.Locals, k.local())
			}
		}
	}
	if w.trust {
		described.Describe = func(o *routes.Owner) (routing.Launch, bool) { return w.tasks[string(o.GetId())].launch(), w.isLive(o) }
	}
	a.connected, a.state = true, roster.Registered
	w.table.Connect(w.now, described)
	w.commit()
}

func (w *world) disconnect(a *agent) {
	a.connected, a.inbox = false, nil
	w.table.Disconnect(w.now, a.id)
}

// remove makes an agent unreachable or gone.
func (w *world) remove(a *agent, state roster.State) {
	w.disconnect(a)
	a.state = state
	w.table.Remove(w.now, a.id)
	for _, k := range w.sortedTasks() {
		if k.agent == a {
			w.table.EndTask(w.now, a.id, ids.FrameworkID(k.principal), ids.TaskID(k.id))
		}
	}
	w.commit()
}

// launch launches a task that the words describe, such as "net=back service=web alias=www publish=8080:80 local=81:80".
func (w *world) launch(a *agent, principal, id, words string) (*task, error) {
	k := &task{id: id, principal: principal, agent: a, info: &v1.TaskInfo{Name: &id, TaskId: &v1.TaskID{Value: &id}}}
	r := &k.request
	var aliases []string
	for word := range strings.FieldsSeq(words) {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "net":
			r.Networks = append(r.Networks, request.Network{Name: request.Named(value)})
		case "service":
			r.Service = value
		case "alias":
			aliases = append(aliases, value)
		case "site":
			r.Ports = append(r.Ports, request.Port{Host: value, Port: 443, Target: 80})
		case "holds":
			k.info.Resources = resources.MustParse(fmt.Sprintf("ports:[%s-%[1]s]", value)).Proto()
		default:
			p, err := request.ParsePort(value, map[string]request.Scope{"publish": request.Everywhere, "local": request.Local}[key])
			w.must(err)
			r.Ports = append(r.Ports, p)
		}
	}
	if len(r.Networks) == 0 {
		r.Networks = []request.Network{{Name: request.Default}}
	}
	r.Networks[0].Aliases = aliases
	w.must(r.Apply(k.info))
	claim, err := w.table.Check(w.now, k.launch())
	if err != nil {
		return nil, err
	}
	w.tasks[id] = k
	w.table.Launch(w.now, claim)
	w.commit()
	return k, nil
}

// run launches a task, and makes it ready everywhere.
func (w *world) run(a *agent, principal, id, words string) *task {
	w.t.Helper()
	k, err := w.launch(a, principal, id, words)
	w.must(err)
	w.settle()
	w.setReady(k, true)
	w.settle()
	return k
}

func (k *task) local() *routes.Local {
	return &routes.Local{Owner: k.owner().Proto(), Address: routes.Number(k.Address), Ready: k.Ready, Fallback: k.Fallback}
}

// setReady gives a task an address if it has none, and reports its state. The agent must have its subnet.
func (w *world) setReady(k *task, ready bool) {
	if a := k.agent; !k.Address.IsValid() {
		a.lastHost++
		k.Address = routes.Addr(routes.Number(a.view.Config().Subnet.Addr()) + a.lastHost)
	}
	k.Ready = ready
	w.report(k)
}

func (w *world) report(k *task) {
	a := k.agent
	a.view.SetLocal(k.owner(), k.Local)
	a.take()
	a.number++
	w.send(a, &routes.Report{Number: a.number, Locals: []*routes.Local{k.local()}})
}

func (w *world) send(a *agent, r *routes.Report) (refused int) {
	if a.connected {
		refused = w.table.Report(w.now, a.id, r)
		w.commit()
	}
	return refused
}

// end tells the master that a task has ended. Its container stays until destroy.
func (w *world) end(k *task) {
	k.ended = true
	if k.agent.connected {
		w.table.EndTask(w.now, k.agent.id, ids.FrameworkID(k.principal), ids.TaskID(k.id))
		w.commit()
	}
}

func (w *world) destroy(k *task) {
	w.end(k)
	delete(w.tasks, k.id)
	k.Local = view.Local{}
	w.report(k)
}

// tick lets time pass, and puts the master's messages on their way.
func (w *world) tick(d time.Duration) {
	w.now = w.now.Add(d)
	if at, ok := w.table.NextWake(); !ok || at.After(w.now) {
		return
	}
	for _, m := range w.table.Tick(w.now) {
		a := w.agents[slices.IndexFunc(w.agents, func(a *agent) bool { return a.id == m.Agent })]
		if !a.connected {
			w.t.Fatalf("the master sends to %s, which is disconnected", a.id)
		}
		a.inbox = append(a.inbox, m.Update)
		a.parts += len(m.Update.GetParts())
		a.bytes += proto.Size(m.Update)
	}
	w.commit()
}

// receive makes an agent apply its messages.
func (w *world) receive(a *agent) {
	inbox := a.inbox
	a.inbox = nil
	for _, u := range inbox {
		w.must(a.view.Apply(u))
		a.take()
		a.confirmed = max(a.confirmed, u.GetConfirmed())
		w.send(a, &routes.Report{Applied: u.GetNumber()})
	}
}

// pass lets time pass in steps, during which the agents that are not frozen work.
func (w *world) pass(steps int, step time.Duration) {
	for range steps {
		w.tick(step)
		for _, a := range w.agents {
			if !a.frozen {
				w.receive(a)
				w.send(a, &routes.Report{})
			}
		}
	}
}

func (w *world) settle() { w.pass(5, 20*time.Millisecond) }

// take adds the view's Change to a.kernel.
func (a *agent) take() {
	c := a.view.Take()
	if c.All {
		clear(a.kernel)
	}
	for _, p := range c.Peers {
		a.kernel[fmt.Sprint("peer ", p.Subnet)] = p.Host.String()
		delete(a.kernel, fmt.Sprint("blocks ", p.Subnet))
		if len(p.Blocks) > 0 {
			a.kernel[fmt.Sprint("blocks ", p.Subnet)] = fmt.Sprint(p.Blocks)
		}
	}
	for _, m := range c.Members {
		a.kernel[fmt.Sprint("member ", m.Address)] = fmt.Sprint(m.Tenant, m.Networks)
	}
	for _, f := range c.Frontends {
		a.kernel[fmt.Sprint("frontend ", f.Address)] = fmt.Sprint(f.Backends)
	}
	for _, p := range c.Ports {
		a.kernel[fmt.Sprint("port ", p.Number)] = fmt.Sprint(p.Backends)
	}
	for _, p := range c.RemovedPeers {
		delete(a.kernel, fmt.Sprint("peer ", p))
		delete(a.kernel, fmt.Sprint("blocks ", p))
	}
	for _, m := range c.RemovedMembers {
		delete(a.kernel, fmt.Sprint("member ", m))
	}
	for _, f := range c.RemovedFrontends {
		delete(a.kernel, fmt.Sprint("frontend ", f))
	}
	for _, p := range c.RemovedPorts {
		delete(a.kernel, fmt.Sprint("port ", p.Number))
	}
}

func (w *world) list() routes.Listing {
	return w.table.Contents().List(routing.Viewer{Task: func(*routes.Endpoint) bool { return true }, All: func(string) bool { return true }})
}

// address returns the address of a service; it is invalid if there is none.
func (w *world) address(principal, service string) netip.Addr {
	for _, s := range w.list().Services {
		if s.Principal == principal && s.Name == service {
			return s.Address
		}
	}
	return netip.Addr{}
}

// expectBackends checks where an agent sends the traffic of one of ann's services.
func (w *world) expectBackends(a *agent, service string, want ...*task) {
	w.t.Helper()
	addresses := []netip.Addr{}
	for _, k := range want {
		addresses = append(addresses, k.Address)
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	if got := a.kernel[fmt.Sprint("frontend ", w.address("ann", service))]; got != fmt.Sprint(addresses) {
		w.t.Fatalf("%s has the backends %q for %s, want %v", a.id, got, service, addresses)
	}
}
