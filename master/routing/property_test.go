package routing_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mesos/network/request"
	"mezzo/internal/testenv"
	"mezzo/master/roster"
)

// TestRandomHistories runs random launches, kills, lost streams and failovers. Whenever all is calm again, each agent must
// have exactly what a naive model derives from the tasks, and one more failover must send nothing.
func TestRandomHistories(t *testing.T) {
	testenv.Costly(t)
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, random := newWorld(t, 4, "10.64.0.0/16"), rand.New(rand.NewPCG(seed, 0))
			addresses := map[string]netip.Addr{}
			for round := range 4 {
				for step := range 60 {
					w.randomStep(random, fmt.Sprintf("t%d.%d", round, step))
				}
				w.reconnect()
				w.compareWithModel()
				for _, s := range w.list().Services {
					if before := addresses[s.Principal+s.Name]; before.IsValid() && before != s.Address {
						t.Fatalf("service %s has moved from %v to %v", s.Name, before, s.Address)
					}
					addresses[s.Principal+s.Name] = s.Address
				}
				stored := maps.Clone(w.stored)
				w.failOver()
				if parts := w.reconnect(); parts > 0 || !maps.EqualFunc(stored, w.stored, slices.Equal) {
					t.Fatalf("a failover at rest has sent %d parts, or has changed the registry", parts)
				}
			}
		})
	}
}

// reconnect connects all agents, waits until they are up to date, and returns how many parts that took.
func (w *world) reconnect() (parts int) {
	for _, a := range w.agents {
		a.parts = 0
		if !a.connected {
			w.connect(a)
			w.settle()
		}
	}
	w.settle()
	for _, a := range w.agents {
		parts += a.parts
		if a.confirmed != a.number {
			w.t.Fatalf("%s has sent report %d, but only %d is confirmed", a.id, a.number, a.confirmed)
		}
	}
	return parts
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func (w *world) randomStep(random *rand.Rand, id string) {
	a := pick(random, w.agents...)
	var k *task
	if len(w.tasks) > 0 {
		k = pick(random, w.sortedTasks()...)
	}
	switch n := random.IntN(100); {
	case n < 18 && a.connected:
		words := pick(random, "", "net=a", "net=b", "net=a net=b") + pick(random, "", " service=web", " service=db") +
			pick(random, "", "", "", " publish=8080:80", " publish=8081:80", " local=9000:80")
		if _, err := w.launch(a, pick(random, "ann", "bob"), id, words); !errors.Is(err, errs.Conflict) {
			w.must(err)
		}
	case n < 42 && k != nil && !k.ended && k.agent.view.Config().Subnet.IsValid():
		w.setReady(k, random.IntN(3) > 0)
	case n < 45 && k != nil && k.agent.connected:
		w.end(k)
	case n < 51 && k != nil && k.agent.view.Config().Subnet.IsValid():
		w.destroy(k)
	case n < 54:
		w.disconnect(a)
	case n < 56:
		w.failOver()
	case n < 57 && !slices.ContainsFunc(w.sortedTasks(), func(k *task) bool { return k.agent == a && len(k.request.Ports) > 0 }):
		w.remove(a, roster.Unreachable)
	case n < 58:
		a.ip = fmt.Sprintf("198.51.%d.%s", random.IntN(100), a.id[1:])
		w.connect(a)
	case n < 66 && !a.connected:
		w.connect(a)
	case n < 84:
		w.tick(pick(random, 5*time.Millisecond, 5*time.Millisecond, time.Second))
	default:
		w.receive(a)
	}
}

func (w *world) compareWithModel() {
	w.t.Helper()
	for _, a := range w.agents {
		got, want := maps.Clone(a.kernel), w.model(a)
		for key, backends := range got { // the model does not know in which networks an idle service was last
			if strings.HasPrefix(key, "frontend") && backends == "[]" && want[key] == "" {
				delete(got, key)
			}
		}
		if !maps.Equal(got, want) {
			w.t.Fatalf("%s has\n%v\nwant\n%v", a.id, got, want)
		}
	}
}

// model returns what a.kernel must have.
func (w *world) model(a *agent) map[string]string {
	want := map[string]string{}
	if !a.view.Config().Subnet.IsValid() && !slices.ContainsFunc(w.sortedTasks(), (*task).publishesEverywhere) {
		return want // it may have been away while a port was published
	}
	addPeer := func(b *agent) {
		if subnet := b.view.Config().Subnet; b != a && subnet.IsValid() {
			want[fmt.Sprint("peer ", subnet)] = b.ip
			if blocks := b.view.Blocks(); len(blocks) > 0 {
				want[fmt.Sprint("blocks ", subnet)] = fmt.Sprint(blocks)
			}
		}
	}
	joined := map[string]bool{}
	tasks := slices.DeleteFunc(w.sortedTasks(), func(k *task) bool { return k.ended && !k.Address.IsValid() })
	for _, k := range tasks {
		for _, n := range k.request.NetworkNames() {
			joined[k.principal+n] = joined[k.principal+n] || k.agent == a
		}
	}
	slices.SortFunc(tasks, func(a, b *task) int { return a.Address.Compare(b.Address) })
	frontends, ports, ownPorts := map[netip.Addr][]netip.Addr{}, map[uint16][]netip.AddrPort{}, map[uint16][]netip.AddrPort{}
	for _, k := range tasks {
		common := slices.DeleteFunc(k.request.NetworkNames(), func(n string) bool { return !joined[k.principal+n] })
		if service := w.address(k.principal, k.request.Service); service.IsValid() && len(common) > 0 && !k.ended {
			frontends[service] = append(frontends[service], k.backends()...)
		}
		if len(common) > 0 && k.Address.IsValid() {
			want[fmt.Sprint("member ", k.Address)] = fmt.Sprint(request.Tenant("*", k.principal), common)
			addPeer(k.agent)
		}
		for _, p := range k.request.Ports {
			if p.Scope == request.Everywhere && k.agent == a {
				for _, b := range w.agents {
					addPeer(b)
				}
			}
			if p.Scope == request.Everywhere && k.Address.IsValid() {
				addPeer(k.agent)
			}
			if k.ended || !k.Address.IsValid() || p.Scope == request.Local && k.agent != a {
				continue
			}
			var backends []netip.AddrPort
			for _, address := range k.backends() {
				backends = append(backends, netip.AddrPortFrom(address, p.Target))
			}
			ports[p.Port] = append(ports[p.Port], backends...)
			if k.agent == a && len(backends) > 0 {
				ownPorts[p.Port] = append(ownPorts[p.Port], backends...)
			}
		}
	}
	for address, backends := range frontends {
		want[fmt.Sprint("frontend ", address)] = fmt.Sprint(backends)
	}
	maps.Copy(ports, ownPorts)
	for port, backends := range ports {
		want[fmt.Sprint("port ", port)] = fmt.Sprint(backends)
	}
	return want
}

// backends returns the task's address if it gets traffic.
func (k *task) backends() []netip.Addr {
	if k.Ready {
		return []netip.Addr{k.Address}
	}
	return nil
}

func (k *task) publishesEverywhere() bool {
	return !k.ended && slices.ContainsFunc(k.request.Ports, func(p request.Port) bool { return p.Scope == request.Everywhere })
}
