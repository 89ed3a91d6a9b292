package paxos

// This file contains the simulator's faults at the end of a log: torn writes and lost writes.

import (
	"maps"
	"slices"
)

// maxLost is the largest number of writes that a damaged disk loses.
const maxLost = 12

// remember records the contents of the disk, so that damage can return to them.
func (d *disk) remember() {
	kept := d.earlier[max(0, len(d.earlier)-maxLost+1):]
	d.earlier = append(kept, disk{state: d.state, entries: maps.Clone(d.entries)})
}

// tear restarts n in the middle of a pending write of several entries, if it has one. Only the first
// entries are saved. A write with a state is atomic, as in package wal, and leaves nothing.
func (s *sim) tear(n *node) {
	d := &n.disk
	i := slices.IndexFunc(d.pending, func(r Ready) bool { return len(r.Entries) > 1 })
	if i < 0 {
		return
	}
	s.trace("%.1f %s tears a write and restarts", s.now, n.addr)
	d.sync(i)
	if r := &d.pending[0]; r.State == nil {
		r.Entries = r.Entries[:s.rng.IntN(len(r.Entries))]
		d.sync(1)
	}
	d.pending = nil
	s.crash(n)
	s.start(n)
}

// damage crashes n and undoes its last durable writes, if the ensemble can survive that. Often the
// leader, which has the other copy of these writes, crashes too, and all other replicas start.
func (s *sim) damage(n *node) {
	chosen := n.readEnd
	if n.core != nil {
		s.crash(n)
	}
	d := &n.disk
	if len(d.earlier) == 0 {
		return
	}
	i := s.rng.IntN(len(d.earlier))
	old := d.earlier[i]
	if old.state.Ensemble != d.state.Ensemble || !s.survives(n, old.state.Members) {
		return
	}
	s.trace("%.1f %s loses its last %d writes", s.now, n.addr, len(d.earlier)-i)
	for p := range d.entries {
		if _, kept := old.entries[p]; !kept && p < chosen {
			d.lostEnd = max(d.lostEnd, p+1)
		}
	}
	d.state, d.entries = old.state, old.entries
	d.earlier = d.earlier[:i]
	d.state.Doubt = true
	d.state.Promised = d.ballot
	n.readEnd = min(n.readEnd, d.state.Chosen)
	if l := s.leader(); l != nil && s.rng.IntN(2) == 0 {
		s.startAll()
		s.trace("%.1f %s crashes", s.now, l.addr)
		s.crash(l)
	}
}

// survives reports whether every quorum keeps an undamaged disk if victim's is damaged or lost. It
// checks the quorums of extra, and of all memberships that are in use or proposed.
func (s *sim) survives(victim *node, extra Membership) bool {
	views := append(s.proposedMembers(), s.members(), extra)
	for _, n := range s.nodes {
		if !s.replaced(n) {
			views = append(views, n.disk.state.Members)
		}
	}
	return !slices.ContainsFunc(views, func(m Membership) bool {
		damaged := len(m.Members)
		for _, n := range s.nodes {
			if _, ok := m.Find(n.disk.id); ok && n != victim && !n.disk.state.Doubt {
				damaged--
			}
		}
		return damaged >= m.Quorum()
	})
}

// proposedMembers returns the memberships that a later leader may still choose. If such a membership promotes a learner,
// that learner counts as a voter, even if it has lost its disk by then.
func (s *sim) proposedMembers() (all []Membership) {
	var entries []Entry
	for _, n := range s.nodes {
		if s.replaced(n) {
			continue
		}
		entries = slices.AppendSeq(entries, maps.Values(n.disk.entries))
		for _, r := range n.disk.pending {
			entries = append(entries, r.Entries...)
		}
	}
	for _, f := range s.flights {
		entries = append(entries, f.m.Entries...)
	}
	newest := s.members().Since
	for _, e := range entries {
		if e.Kind != Members || e.Position <= newest {
			continue
		}
		m, err := ParseMembership(e.Data)
		if err != nil {
			s.failf("entry %d: %v", e.Position, err)
		}
		all = append(all, m)
	}
	return all
}

// cutPower crashes all replicas at once and starts them again. If all of them are voters, some return in
// doubt although they lost nothing, as after a torn write in a log without a durable mark.
func (s *sim) cutPower() {
	s.trace("%.1f all lose power", s.now)
	allVote := true
	for _, n := range s.nodes {
		if n.core != nil {
			s.crash(n)
		}
		for _, other := range s.nodes {
			_, ok := n.disk.state.Members.Find(other.disk.id)
			allVote = allVote && ok && other.disk.state.Ensemble == n.disk.state.Ensemble
		}
	}
	for _, n := range s.nodes {
		if allVote && s.rng.IntN(2) == 0 {
			n.disk.state.Doubt = true
		}
	}
	s.startAll()
}

// startAll starts the replicas that are down.
func (s *sim) startAll() {
	for _, n := range s.nodes {
		if n.core == nil {
			s.trace("%.1f %s starts", s.now, n.addr)
			s.start(n)
		}
	}
}
