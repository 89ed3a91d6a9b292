package soak

import (
	"slices"
	"strings"

	"mezzo/test/harness/netns"
)

// survivors are the hosts whose processes no fault ends.
var survivors = []string{"m1", "m2", "a1"}

// inject starts a random fault on one of the hosts, and returns the function that ends it. The
// package comment says which faults a host can get.
func (s *soak) inject(hosts []*netns.Host) (repair func()) {
	h := hosts[s.random.IntN(len(hosts))]
	one, everyone := []*netns.Host{h}, slices.Concat(s.Masters, s.Agents, []*netns.Host{s.Client})
	type fault struct{ inject, repair func() }
	faults := []fault{
		{h.Freeze, h.Thaw},
		{func() { s.Isolate(h) }, s.Heal},
		{func() { s.Drop(one, everyone) }, s.Heal},
		{func() { s.BlackHole(one, everyone) }, s.Heal},
	}
	kill := fault{h.Kill, func() { h.Start() }}
	switch h.Name {
	case "a2":
		faults = append(faults, kill, kill, fault{func() {
			s.Logf("FAULT the containerd of %s is killed", h)
			pid, _, _ := strings.Cut(h.Processes(`^(\S*/)?containerd `), " ")
			h.Sh("kill -KILL " + pid)
		}, func() {}})
	case "m3", "a3":
		faults = append(faults, kill, fault{h.PowerOff, func() {
			h.Boot()
			h.Start()
		}})
	}
	f := faults[s.random.IntN(len(faults))]
	f.inject()
	s.faults++
	return f.repair
}

// electFirstMaster freezes other leaders until m1 wins an election.
func (s *soak) electFirstMaster() {
	s.Until("m1 leads", func() bool {
		leader := s.Leader()
		if leader != s.Masters[0] {
			leader.Freeze()
			s.Leader()
			leader.Thaw()
		}
		return leader == s.Masters[0]
	})
}
