package paxos

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestScripts checks the histories in testdata/scripts, which show step by step how replicas react
// to lost messages, lost disks and crashes. Each command is an event (see script.run), and its
// expected output lists the consequences. Time passes, messages arrive and disks sync only on
// command. Run with -rewrite to regenerate the output.
//
// In the output, "a→b Accept 2.1 3:x" is a message from a to b at ballot 2.1 (round 2, slot 1) with
// the value x for position 3, and "[1,4)" is a range of positions. A lease lasts 12 ticks.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		var s *script
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "new" {
				n, _ := strconv.Atoi(d.CmdArgs[0].Key)
				s = &script{sim: newSim(t, 1, n)}
			}
			s.t, s.out = t, &strings.Builder{}
			s.run(d)
			if s.out.Len() == 0 {
				return "nothing\n"
			}
			return s.out.String()
		})
	})
}

// script drives the simulator of sim_test.go with explicit commands instead of random events.
type script struct {
	*sim
	out *strings.Builder
}

// run executes one command. The comment on each case begins with the command's arguments. A list of
// replicas defaults to all of them.
func (s *script) run(d *datadriven.TestData) {
	args := make([]string, len(d.CmdArgs))
	for i, a := range d.CmdArgs {
		args[i] = a.Key
	}
	var nodes []*node
	for _, a := range args {
		if n := s.at(a); n != nil {
			nodes = append(nodes, n)
		}
	}
	if len(nodes) == 0 {
		nodes = s.nodes
	}
	switch d.Cmd {
	case "new": // N: TestScripts has created N empty replicas; only replica "a" contends
		for _, n := range s.nodes {
			n.core.Contend(n.addr == "a")
		}
	case "contend": // [replicas…]: try to become the leader
		for _, n := range nodes {
			n.core.Contend(true)
			s.process(n)
		}
	case "withdraw": // [replicas…]: stop contending
		for _, n := range nodes {
			n.core.Contend(false)
			s.process(n)
		}
	case "tick": // [replicas…] N
		for range must(strconv.Atoi(args[len(args)-1])) {
			for _, n := range nodes {
				if n.core != nil {
					n.core.Tick(n.core.now + 1)
					s.process(n)
				}
			}
		}
	case "sleep": // replica N: the replica is paused for N ticks
		nodes[0].core.Tick(nodes[0].core.now + uint64(must(strconv.Atoi(args[1]))))
		s.process(nodes[0])
	case "deliver", "drop": // [a→b] [type]: applies to the messages now in flight
		s.deliverAll(d.Cmd == "drop", args)
	case "sync": // [replicas…]: make pending writes durable
		for _, n := range nodes {
			s.syncAll(n)
		}
	case "calm": // deliver and sync until no messages are left; no time passes
		for n := 0; n < 100 && s.deliverAll(false, nil); n++ {
			for _, n := range s.nodes {
				s.syncAll(n)
			}
		}
	case "live": // [replicas…] N: N rounds of "tick" and "calm", without output
		s.live(must(strconv.Atoi(args[len(args)-1])), nodes)
	case "recover": // replica: make this stopped replica the only member of a new ensemble
		n := nodes[0]
		r, err := Recover(n.disk.id, s.id(), n.disk.state, slices.Collect(maps.Values(n.disk.entries)))
		if err != nil {
			fmt.Fprintln(s.out, err)
			return
		}
		n.disk.pending = []Ready{{State: &r.State, Entries: r.Entries}}
		n.disk.sync(1)
		fmt.Fprintf(s.out, "complete: %v\n", r.Complete)
	case "propose": // replica value
		n := nodes[0]
		p, ok := n.core.Propose(Data, []byte(args[1]))
		if !ok {
			fmt.Fprintf(s.out, "%s can't\n", n.addr)
			return
		}
		n.waiting = append(n.waiting, proposal{p, entryValue(Entry{Kind: Data, Data: []byte(args[1])})})
		s.process(n)
	case "truncate": // replica position
		n := nodes[0]
		p, _ := n.core.Propose(Truncate, TruncateTo(uint64(must(strconv.Atoi(args[1])))))
		n.waiting = append(n.waiting, proposal{p, entryValue(Entry{Kind: Truncate, Data: TruncateTo(uint64(must(strconv.Atoi(args[1]))))})})
		s.process(n)
	case "add", "remove": // leader address: change the voters
		change := nodes[0].core.Add
		if d.Cmd == "remove" {
			change = nodes[0].core.Remove
		}
		if err := change(args[1]); err != nil {
			fmt.Fprintln(s.out, err)
		}
		s.process(nodes[0])
	case "resign":
		nodes[0].core.Resign()
		s.process(nodes[0])
	case "crash": // [replicas…]: stop, and lose all unsynced writes
		for _, n := range nodes {
			n.disk.pending = nil
			n.core = nil
			n.waiting = nil
			n.term = 0
		}
	case "wipe": // replica: stop it and give it an empty disk
		s.wipe(nodes[0])
		nodes[0].core = nil
	case "start": // replica [contend]
		s.start(nodes[0])
		nodes[0].core.Contend(slices.Contains(args, "contend"))
	case "state":
		for _, n := range nodes {
			s.printState(n)
		}
	case "acked": // print all acknowledged entries
		for p := uint64(1); p < 100; p++ {
			if v, ok := s.acked[p]; ok {
				fmt.Fprintf(s.out, "%d %s\n", p, v[2:]) // strip the kind that entryValue puts first
			}
		}
	default:
		s.t.Fatalf("unknown command %q", d.Cmd)
	}
}

// live lets ticks pass for these replicas, and delivers all messages after each. It discards the output.
func (s *script) live(ticks int, nodes []*node) {
	for range ticks {
		for _, n := range nodes {
			if n.core != nil {
				n.core.Tick(n.core.now + 1)
				s.process(n)
			}
		}
		for n := 0; n < 100 && s.deliverAll(false, nil); n++ {
			for _, n := range s.nodes {
				s.syncAll(n)
			}
		}
	}
	s.out.Reset()
}

// syncAll makes all of n's pending writes durable, and prints the messages that this releases.
func (s *script) syncAll(n *node) {
	before := len(s.flights)
	for n.core != nil && len(n.disk.pending) > 0 {
		s.sync(n)
	}
	for _, f := range s.flights[before:] {
		s.printMessage(f.m)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// process handles the output of n's core after an event, and prints the consequences. It neither
// delivers messages nor syncs the disk.
func (s *script) process(n *node) {
	before, acked, term := len(s.flights), len(s.acked), n.term
	waiting := len(n.waiting)
	s.handle(n)
	if term != n.term && n.term != 0 {
		fmt.Fprintf(s.out, "%s leads from %d\n", n.addr, n.core.start)
	}
	if term != 0 && n.term == 0 {
		fmt.Fprintf(s.out, "%s leads no more, %d appends unknown\n", n.addr, waiting-(len(s.acked)-acked))
	}
	if len(s.acked) > acked {
		fmt.Fprintf(s.out, "%s: %d acknowledged\n", n.addr, len(s.acked)-acked)
	}
	for _, f := range s.flights[before:] {
		s.printMessage(f.m)
	}
}

// typeNames is indexed by Type.
var typeNames = []string{
	"", "Hello", "Welcome", "PreVote", "PreVoteOK", "Prepare", "Promise", "Accept", "Accepted", "Nack", "Fetch", "Chosen", "Resign",
}

// printMessage prints m. It skips Hellos, heartbeats and their answers, which would flood the
// output.
func (s *script) printMessage(m Message) {
	if m.Type == Accept && len(m.Entries) == 0 || m.Type == Accepted && m.High == 0 || m.Type == Hello {
		return
	}
	fmt.Fprintf(s.out, "  %s→%s %s", m.Addr, m.To, typeNames[m.Type])
	if m.Ballot != 0 {
		fmt.Fprintf(s.out, " %s", ballotText(m.Ballot))
	}
	if m.Type == Accepted {
		fmt.Fprintf(s.out, " [%d,%d)", m.Low, m.High)
	}
	if m.Gap {
		s.out.WriteString(" gap")
	}
	if m.Begin > 1 {
		fmt.Fprintf(s.out, " begin %d", m.Begin)
	}
	for _, e := range m.Entries {
		fmt.Fprintf(s.out, " %d:%s", e.Position, entryText(e))
	}
	s.out.WriteString("\n")
}

// ballotText formats b as "round.slot". The slot identifies the voter that proposes.
func ballotText(b Ballot) string { return fmt.Sprintf("%d.%d", b>>slotBits, b&(1<<slotBits-1)) }

func entryText(e Entry) string {
	switch e.Kind {
	case Nop:
		if sealOf(e) != "" {
			return "seal"
		}
		return "nothing"
	case Members:
		return "members"
	case Truncate:
		to, _ := ParseTruncate(e.Data)
		return fmt.Sprint("truncate<", to)
	}
	return string(e.Data)
}

// deliverAll delivers, in order, the messages in flight that match all filters in args ("a→b" or a
// message type). If drop is set it discards them instead. It reports whether any matched.
func (s *script) deliverAll(drop bool, args []string) bool {
	var rest, matched []flight
	for _, f := range s.flights {
		matches := true
		for _, a := range args {
			from, to, isRoute := strings.Cut(a, "→")
			switch {
			case isRoute && (from != f.m.Addr || to != f.m.To):
				matches = false
			case !isRoute && a != typeNames[f.m.Type]:
				matches = false
			}
		}
		if matches {
			matched = append(matched, f)
		} else {
			rest = append(rest, f)
		}
	}
	s.flights = rest
	for _, f := range matched {
		to := s.at(f.m.To)
		if drop || to == nil || to.core == nil {
			continue
		}
		to.core.Step(f.m)
		s.process(to)
	}
	return len(matched) > 0
}

// printState prints n's role, promise, log and members. Entries not known to be chosen appear as
// (position:value@ballot). A member whose disk was wiped is marked "(gone)".
func (s *script) printState(n *node) {
	if n.core == nil {
		fmt.Fprintf(s.out, "%s is down\n", n.addr)
		return
	}
	st := n.core.State()
	// The words stand for the roles follower, preVoting, preparing and leading.
	role := []string{"follows", "asks", "prepares", "leads"}[n.core.role]
	fmt.Fprintf(s.out, "%s %s, promised %s, log [%d,%d)", n.addr, role, ballotText(st.Promised), st.Begin, st.Chosen)
	for p := st.Begin; p < st.Chosen; p++ {
		if e, ok := n.disk.entries[p]; ok {
			fmt.Fprintf(s.out, " %s", entryText(e))
		} else {
			s.out.WriteString(" ?")
		}
	}
	for _, e := range n.core.accepted.sorted() {
		fmt.Fprintf(s.out, " (%d:%s@%s)", e.Position, entryText(e), ballotText(e.Ballot))
	}
	var members []string
	for _, m := range st.Members.Members {
		name := m.Addr
		if i := slices.IndexFunc(s.nodes, func(o *node) bool { return o.addr == m.Addr }); i >= 0 && s.nodes[i].disk.id != m.ID {
			name += "(gone)"
		}
		members = append(members, name)
	}
	fmt.Fprintf(s.out, " members %s\n", strings.Join(members, ","))
}
