package soak

import (
	"flag"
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
	"mezzo/api/mesos/v1/master"
	"mezzo/client/mesoshttp"
	"mezzo/test/harness/netns"
)

var (
	duration    = flag.Duration("duration", 0, "how long TestSoak runs; 0 skips it")
	rate        = flag.Float64("rate", 40, "operations per minute while a round is busy")
	seed        = flag.Uint64("seed", 1, "decides on operations and faults; the cluster's own timing differs from run to run")
	samplesPath = flag.String("samples", os.DevNull, "file for all samples, as values separated by tabs")
)

const (
	// busyTime is the part of a round in which operations start.
	busyTime = 15 * time.Second
	// judgedFrom is the duration from which a run fails if it has too few samples for a verdict.
	judgedFrom = time.Hour
)

// smallCaches makes all that daemons remember of ended tasks reach its limit during the warm-up.
var smallCaches = netns.Options{
	DiskMiB:     1024,
	MasterFlags: []string{"--max_completed_frameworks=10", "--max_completed_tasks_per_framework=10"},
	AgentFlags: []string{"--max_completed_frameworks=5", "--max_completed_executors_per_framework=5", "--gc_delay=1mins",
		"--disk_watch_interval=15secs", "--history_max_age=2mins", "--max_log_size=32KB", "--max_log_files=2",
		"--container_disk_watch_interval=5secs"},
}

// soak is the state of one run.
type soak struct {
	*netns.Cluster
	t       *testing.T
	random  *rand.Rand // only the test's goroutine uses it
	http    *http.Client
	image   string
	samples *os.File
	began   time.Time

	rounds, faults, started int                    // how many rounds, faults and operations have begun
	chosen                  int                    // how many operations nextOperation has returned
	version                 string                 // the version that web should have
	witnesses               map[*netns.Host]string // the process of the service witness on an agent
	running                 sync.WaitGroup         // the operations of the current round

	mu       sync.Mutex // guards the fields below while operations run
	entries  []int      // the acknowledged entries of the volume
	tallies  map[string]tally
	failures []error // of the operations of the current round
}

// tally counts the operations of one kind.
type tally struct{ succeeded, failed int }

// TestSoak is the run that the package comment describes.
func TestSoak(t *testing.T) {
	if *duration == 0 {
		t.Skip("takes an hour: run `make soak`")
	}
	if *rate <= 0 {
		t.Fatal("the rate must be above 0")
	}
	netns.Run(t, func(n *netns.Network) {
		s := start(t, netns.StartCluster(n, smallCaches))
		changing, lasting := &phase{name: "changing leaders"}, &phase{name: "one leader"}
		defer s.report(changing, lasting)
		defer s.running.Wait()

		// m1 is listed three times, because it leads.
		everyHost := slices.Concat(s.Masters, s.Agents, s.Masters[:1], s.Masters[:1])
		for time.Since(s.began) < *duration/2 {
			s.round(everyHost)
			s.sample(changing)
		}
		terms := map[string]bool{s.term(): true}
		for time.Since(s.began) < *duration {
			s.round(slices.Concat(s.Masters[1:], s.Agents))
			s.sample(lasting)
			terms[s.term()] = true
		}
		if len(terms) > 1 {
			t.Errorf("the second phase had %d terms, which can hide a leak. Was the machine overloaded?", len(terms))
		}
	})
}

func start(t *testing.T, c *netns.Cluster) *soak {
	samples, err := os.Create(*samplesPath)
	check(t, err)
	t.Cleanup(func() { check(t, samples.Close()) })
	fmt.Fprintln(samples, "seconds\tphase\thost\tprocess\tpid\tmeasure\tvalue")
	s := &soak{
		Cluster: c, t: t, random: rand.New(rand.NewPCG(*seed, 0)), image: c.Busybox(), samples: samples, version: "v0",
		http:      mesoshttp.NewHTTP(c.TLS, &v1.Credential{Principal: new(netns.Principal), Secret: &c.Secret}),
		witnesses: map[*netns.Host]string{}, tallies: map[string]tally{},
	}
	s.settle()
	s.began = time.Now()
	return s
}

// round starts operations for busyTime. In two rounds of three, a fault hits one of the hosts meanwhile.
// In the third, all operations must succeed. round returns when the operations have ended and the cluster has recovered.
func (s *soak) round(hosts []*netns.Host) {
	s.rounds++
	calm, term := s.rounds%3 == 1, s.term()
	s.Logf("round %d, after %v of %v", s.rounds, time.Since(s.began).Round(time.Second), *duration)
	finishDeployment := s.deploy(s.rounds)
	finishSnapshot := s.snapshot(s.rounds)
	count := max(1, int(*rate*busyTime.Minutes()))
	faultFrom := s.random.IntN(count)
	faultTo := faultFrom + s.random.IntN(count-faultFrom)
	repair := func() {}
	for i := range count {
		s.start(s.nextOperation())
		if i == faultFrom && !calm {
			repair = s.inject(hosts)
		}
		<-time.After(busyTime / time.Duration(count))
		if i == faultTo {
			repair()
		}
	}
	s.running.Wait()
	if calm && s.term() != term {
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

// settle waits until m1 leads, all masters know that, all agents are active and the shop works.
func (s *soak) settle() {
	s.electFirstMaster()
	for i, m := range s.Masters {
		s.Until(m.Name+" leads its clients to m1", func() bool { return s.watch(i) == nil })
	}
	s.Until("all agents are active", func() bool { return s.Active(s.Agents...) })
	s.checkShop()
}

// term returns the ID of the leader, which is new in each term.
func (s *soak) term() string {
	return s.Get(master.Call_GET_MASTER).GetGetMaster().GetMasterInfo().GetId()
}

func (s *soak) isAgent(h *netns.Host) bool { return slices.Contains(s.Agents, h) }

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
			if one.restarts > 0 && one.last.measure == descriptors && slices.Contains(survivors, one.last.host) {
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

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
