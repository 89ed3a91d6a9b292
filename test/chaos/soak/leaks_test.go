package soak

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client"
	"mezzo/client/mesoshttp"
	"mezzo/test/bench/closed"
	"mezzo/test/bench/history"
	"mezzo/test/harness/netns"
)

const (
	// busyTime is the part of a round in which operations start.
	busyTime = 15 * time.Second
	// judgedFrom is the duration from which a run fails if it has too few samples for a verdict.
	judgedFrom = time.Hour
)

// soak is the state of the phases that look for leaks.
type soak struct {
	*netns.Cluster
	t        *testing.T
	random   *rand.Rand // only the test's goroutine uses it
	http     *http.Client
	internet *internet
	image    string
	samples  *os.File
	began    time.Time

	rounds, faults, started int                    // how many rounds, faults and operations have begun
	chosen                  int                    // how many operations nextOperation has returned
	version                 string                 // the version that web should have
	constraint              string                 // of the ledger
	witnesses               map[*netns.Host]string // the process of the service witness on an agent
	running                 sync.WaitGroup         // the operations of the current round

	mu       sync.Mutex // guards the fields below while operations run
	entries  []int      // the acknowledged entries of the volume
	tallies  map[string]tally
	failures []error // of the operations of the current round
}

// tally counts the operations of one kind.
type tally struct{ succeeded, failed int }

// blow is a fault for the machine with an index.
type blow struct {
	machine int
	faults  []fault
}

// The package comment explains which machine gets which faults. The first is listed twice, because it leads.
var (
	gentle         = []fault{partition, oneWay, silence, freezeAgent, freezeMaster}
	hitsFollowers  = []blow{{1, append([]fault{killAgent, killAgent, killContainerd}, gentle...)}, {2, append([]fault{power}, faults...)}}
	hitsAnyMaster  = append([]blow{{0, gentle}, {0, []fault{partition, freezeMaster}}}, hitsFollowers...)
	sparesTheFirst = append([]blow{{0, []fault{freezeAgent}}}, append(hitsFollowers, hitsFollowers...)...)
)

// lookForLeaks runs the two phases. Each lasts for some time, and in a run that is long enough for a verdict until it has its samples.
func lookForLeaks(t *testing.T, c *netns.Cluster, outside *internet, each time.Duration) {
	s := startLeaks(t, c, outside)
	changing, lasting := &phase{name: "changing leaders"}, &phase{name: "one leader"}
	defer s.report(changing, lasting)
	defer s.running.Wait()
	run := func(p *phase, blows []blow) (terms map[string]bool) {
		terms = map[string]bool{term(c): true}
		for began, samples := time.Now(), 0; time.Since(began) < each || *duration >= judgedFrom && samples < minSamples; samples++ {
			s.round(blows)
			s.sample(p)
			terms[term(c)] = true
		}
		return terms
	}
	run(changing, hitsAnyMaster)
	check(t, history.Renew(t.Context(), s.pastOf()))
	if terms := run(lasting, sparesTheFirst); len(terms) > 1 {
		t.Errorf("the second phase had %d terms, which can hide a leak. Was the machine overloaded?", len(terms))
	}
}

// inject starts a random fault, and returns the function that ends it.
func (s *soak) inject(blows []blow) (repair func()) {
	b := blows[s.random.IntN(len(blows))]
	s.faults++
	return b.faults[s.random.IntN(len(b.faults))].begin(s.Cluster, s.Agents[b.machine])
}

// survives reports whether no fault ends a process.
func (s *soak) survives(r reading) bool {
	return r.host == s.Agents[0].Name || r.host == s.Agents[1].Name && r.process == "master"
}

// electFirstMaster freezes other leaders until the first master wins an election.
func (s *soak) electFirstMaster() {
	s.Until("the first master leads", func() bool {
		leader := s.Leader()
		if leader != s.Masters[0] {
			leader.FreezeMaster()
			s.Leader()
			leader.ThawMaster()
		}
		return leader == s.Masters[0]
	})
}

func startLeaks(t *testing.T, c *netns.Cluster, outside *internet) *soak {
	samples, err := os.Create(*samplesPath)
	check(t, err)
	t.Cleanup(func() { check(t, samples.Close()) })
	fmt.Fprintln(samples, "seconds\tphase\thost\tprocess\tpid\tmeasure\tvalue")
	s := &soak{
		Cluster: c, t: t, random: rand.New(rand.NewPCG(*seed, 0)), image: c.Busybox(), samples: samples, version: "v0",
		http:      mesoshttp.NewHTTP(c.TLS, &v1.Credential{Principal: new(netns.Principal), Secret: &c.Secret}),
		witnesses: map[*netns.Host]string{}, tallies: map[string]tally{}, internet: outside,
	}
	s.electFirstMaster()
	check(t, history.Fill(t.Context(), s.pastOf()))
	// The volume keeps the ledger on its machine. A constraint that stayed would bar a recovery, so the volume would not be protected.
	s.constraint = "node.hostname == " + s.Agents[2].Name
	s.settle()
	s.constraint = ""
	s.settle()
	s.began = time.Now()
	return s
}

// pastOf describes the cluster to package history. The first master must lead.
func (s *soak) pastOf() history.Cluster {
	first := s.Masters[0]
	secrets, err := closed.Open(s.t.Context(), first.Path(first.MasterDir()))
	check(s.t, err)
	leader := first.IP + ports["master"]
	return history.Cluster{
		Client: client.New(client.Config{HTTP: s.http}).At(leader), Leader: leader, Logf: s.Logf, Machine: secrets.MachineLogin,
		TLS: s.TLS, Credential: &v1.Credential{Principal: new(netns.Principal), Secret: &s.Secret},
		Frameworks: completed, Tasks: completed,
	}
}

// round starts operations for busyTime. In two rounds of three, a fault hits a machine meanwhile.
// In the third, all operations must succeed. round returns when the operations have ended and the cluster has recovered.
func (s *soak) round(blows []blow) {
	s.rounds++
	calm, first := s.rounds%3 == 1, term(s.Cluster)
	s.Logf("round %d of the search for leaks, after %v", s.rounds, time.Since(s.began).Round(time.Second))
	finishDeployment := s.deploy(s.rounds)
	finishSnapshot := s.snapshot(s.rounds)
	count := max(1, int(*rate*busyTime.Minutes()))
	faultFrom := s.random.IntN(count)
	faultTo := faultFrom + s.random.IntN(count-faultFrom)
	repair := func() {}
	for i := range count {
		s.start(s.nextOperation())
		if i == faultFrom && !calm {
			repair = s.inject(blows)
		}
		<-time.After(busyTime / time.Duration(count))
		if i == faultTo {
			repair()
		}
	}
	s.running.Wait()
	if calm && term(s.Cluster) != first {
		s.Logf("FAULT the leader has changed by itself, as on an overloaded machine")
		calm = false
	}
	for _, err := range s.failures {
		if calm {
			s.t.Errorf("in a round without a fault, %v", err)
		} else {
			s.Logf("during a fault, %v", err)
		}
	}
	s.failures = nil
	s.settle()
	finishDeployment()
	finishSnapshot()
}

// start runs an operation in the background, and counts its result.
func (s *soak) start(o operation) {
	s.started++
	n := s.started
	s.running.Go(func() {
		err := o.run(s, n)
		s.mu.Lock()
		defer s.mu.Unlock()
		count := s.tallies[o.name]
		if err == nil {
			count.succeeded++
		} else {
			count.failed++
			s.failures = append(s.failures, fmt.Errorf("%q has failed: %w", o.name, err))
		}
		s.tallies[o.name] = count
	})
}

// settle waits until the first master leads, all masters know that, all agents are active and the shop works.
func (s *soak) settle() {
	s.electFirstMaster()
	for i, m := range s.Masters {
		s.Until(m.Name+" leads its clients to the first", func() bool { return s.watch(i) == nil })
	}
	s.Until("all agents are active", func() bool { return s.Active(s.Agents...) })
	s.checkShop()
}

// report prints the results, and fails the test unless all series are flat.
func (s *soak) report(phases ...*phase) {
	out := s.t.Output()
	unjudged := 0
	for _, p := range phases {
		leaks, short := p.report(out)
		unjudged += short
		for _, leak := range leaks {
			s.t.Errorf("not flat with %s: %s", p.name, leak)
		}
		for _, one := range p.series {
			if one.restarts > 0 && one.last.measure == descriptors && s.survives(one.last) {
				s.t.Errorf("the %s of %s has restarted by itself", one.last.process, one.last.host)
			}
		}
	}
	fmt.Fprintf(out, "\nseed %d: %d rounds and %d faults in %v\n", *seed, s.rounds, s.faults, time.Since(s.began).Round(time.Second))
	for _, name := range slices.Sorted(maps.Keys(s.tallies)) {
		fmt.Fprintf(out, "%5d succeeded, %3d failed: %s\n", s.tallies[name].succeeded, s.tallies[name].failed, name)
	}
	for name, count := range s.tallies {
		if count.succeeded == 0 && *duration >= judgedFrom {
			s.t.Errorf("%q has never succeeded", name)
		}
	}
	switch {
	case unjudged > 0 && *duration >= judgedFrom:
		s.t.Errorf("%d series have fewer than %d samples, so the run proves nothing about them", unjudged, minSamples)
	case unjudged > 0:
		fmt.Fprintf(out, "NO VERDICT on leaks: each phase needs %d rounds\n", minSamples)
	case !s.t.Failed():
		fmt.Fprintln(out, "all series are flat")
	}
}
