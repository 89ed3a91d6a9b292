package replog

import (
	"strings"
	"testing"

	api "mezzo/api/wire/replog"
	"mezzo/replog/paxos"
)

func TestTargetVoters(t *testing.T) {
	for _, row := range []struct {
		peers, members string // one letter for each replica
		want           int
	}{
		{"a", "", 1}, {"ab", "a", 1}, {"abc", "a", 3}, {"abc", "ab", 3}, {"abcd", "abc", 3}, {"abcde", "abc", 5},
		{"a", "abc", 3}, // before the replica has learned of the invitations
		{"ab", "ab", 2}, // after the third was removed
		{"abcdefghijklmnopq", "a", paxos.MaxMembers},
	} {
		var m paxos.Membership
		for _, addr := range row.members {
			m.Members = append(m.Members, paxos.Member{Addr: string(addr)})
		}
		if got := (&Config{Grow: true}).targetVoters(strings.Split(row.peers, ""), m); got != row.want {
			t.Errorf("peers %s, members %s: %d voters, want %d", row.peers, row.members, got, row.want)
		}
	}
}

// TestGrowByInvitation checks that a running replica gets two more voters without a restart, and that
// it neither refuses its log afterwards, nor creates a second one when it has lost it.
func TestGrowByInvitation(t *testing.T) {
	t.Parallel()
	e := newEnsemble(t, 1, Config{Grow: true})
	_, term := e.elect()
	end := appendAll(t, term, "alone")
	for _, addr := range freeAddrs(2) {
		e.addrs = append(e.addrs, addr)
		e.nodes = append(e.nodes, &replica{dir: t.TempDir(), addr: addr})
		e.start(len(e.nodes) - 1)
	}
	if err := e.nodes[0].log.Invite(t.Context(), e.addrs); err != nil {
		t.Fatal(err)
	}
	// A busy machine can end a term, so keep all replicas running for leader.
	for i, n := range e.nodes {
		go func(l *Log) {
			if i == 0 {
				<-term.Done()
			}
			for term, err := l.Elect(t.Context()); err == nil; term, err = l.Elect(t.Context()) {
				<-term.Done()
			}
		}(n.log)
	}
	e.awaitStatus(0, "three voters", func(s *api.StatusReply) bool { return countVoters(s) == 3 })
	if got := contents(t, e.nodes[2].log, end); len(got) != 1 {
		t.Errorf("the third replica reads %q, want 1 entry", got)
	}
	for i := range e.nodes {
		e.stop(i)
	}

	all := e.addrs
	e.addrs = all[:1]
	e.start(0)
	e.stop(0)

	e.addrs = all[:2]
	e.nodes[0].dir = t.TempDir()
	e.start(0)
	if s, err := e.nodes[0].log.Status(t.Context()); err != nil || s.GetEnsemble() != "" {
		t.Errorf("an empty replica that knows another one has the status %v, %v; want no ensemble", s, err)
	}
}
