package paxos

// This file lets replicas notice that their logs have parted, and keeps the leftovers of an old leader out of the log.
//
// Paxos assumes that a disk keeps what it has saved. If a quorum goes back to copies of its disks, it chooses other entries for
// positions that were chosen before, and may even use the same ballots again. So each term begins with a seal: a Nop with a random
// number. Two logs that have the same seals at the same positions were written by the same leaders.

import (
	"encoding/binary"
	"fmt"
	"slices"
)

const (
	// A seal's Data has the ballot of its term and 4 random bytes. In a Lineage, its position comes first.
	sealDataBytes = 8 + 4
	sealBytes     = 8 + sealDataBytes
	// maxSeals is the number of terms that a Lineage remembers.
	maxSeals = 64
	// firstBallot needs no seal, because there is no term before it.
	firstBallot Ballot = 1<<slotBits | 1
)

// Lineage lists the newest chosen seals, oldest first, and omits none between them. A replica's lineage also has all seals from
// there up to its State.Chosen. The empty lineage says nothing. The bytes are stored on disk and sent to peers.
type Lineage string

// origin is the lineage of an empty log. Its seal stands for position 0.
var origin = Lineage(make([]byte, sealBytes))

// ParseLineage checks the form of a lineage.
//
// Errors: ErrMalformed.
func ParseLineage(b []byte) (Lineage, error) {
	if len(b)%sealBytes != 0 || len(b) > maxSeals*sealBytes {
		return "", fmt.Errorf("lineage of %d bytes: %w", len(b), ErrMalformed)
	}
	return Lineage(b), nil
}

// seal is one element of a Lineage.
type seal string

// sealOf returns the seal that e is, or "".
func sealOf(e Entry) seal {
	if e.Kind != Nop || len(e.Data) != sealDataBytes {
		return ""
	}
	return seal(append(binary.BigEndian.AppendUint64(nil, e.Position), e.Data...))
}

func (s seal) position() uint64 { return binary.BigEndian.Uint64([]byte(s[:8])) }
func (s seal) ballot() Ballot   { return Ballot(binary.BigEndian.Uint64([]byte(s[8:16]))) }

func (l Lineage) seals() (all []seal) {
	for ; l != ""; l = l[sealBytes:] {
		all = append(all, seal(l[:sealBytes]))
	}
	return all
}

// first and last need a lineage that is not empty.
func (l Lineage) first() seal { return seal(l[:sealBytes]) }
func (l Lineage) last() seal  { return seal(l[len(l)-sealBytes:]) }

// end returns the position after the last seal, or 0.
func (l Lineage) end() uint64 {
	if l == "" {
		return 0
	}
	return l.last().position() + 1
}

// with returns the lineage after s was chosen. A replica that is catching up knows s already, or only later seals.
func (l Lineage) with(s seal) Lineage {
	if l != "" && s.position() < l.first().position() || slices.Contains(l.seals(), s) {
		return l
	}
	for l.end() > s.position() { // a quorum has lost these terms
		l = l[:len(l)-sealBytes]
	}
	l += Lineage(s)
	return l[max(0, len(l)-maxSeals*sealBytes):]
}

// denies reports whether other has a seal where a log with lineage l, which is chosen up to that position, has none or another.
func (l Lineage) denies(other Lineage, chosen uint64) bool {
	own := l.seals()
	return slices.ContainsFunc(other.seals(), func(s seal) bool {
		return s.position() >= l.first().position() && s.position() < max(chosen, l.end()) && !slices.Contains(own, s)
	})
}

// isBeyond reports whether l lacks every seal with which it could be compared to other. It has dropped them, or it has begun
// later, in a log that had none. A log without any seal has not parted, because a restored quorum would have written one.
func (l Lineage) isBeyond(other Lineage) bool {
	return other != origin && l.first().position() >= other.end()
}

// hasParted reports whether the sender of m and this replica may have chosen different entries.
//
// If one of them is too far behind to tell, it is either a replica that was away, or one of a restored quorum. It may find and follow
// a leader, whose election shows that the newer log has a quorum, but the two don't elect one together.
func (c *Core) hasParted(m Message) bool {
	own := c.state.Lineage
	switch {
	case own == m.Lineage, own == "", m.Lineage == "":
		return false
	case own.denies(m.Lineage, c.state.Chosen), m.Lineage.denies(own, m.Chosen):
		return true
	case m.Type == Hello, m.Type == Accepted:
		return false
	}
	return own.isBeyond(m.Lineage) || m.Lineage.isBeyond(own) && m.Type != Accept
}

// adoptLineage takes over the lineage of m if that is newer. It is saved with the entries that m brings.
func (c *Core) adoptLineage(m Message) {
	if c.state.Lineage == "" && m.Chosen < c.state.Chosen { // there may be seals in between
		return
	}
	if m.Lineage.end() > c.state.Lineage.end() {
		c.setLineage(m.Lineage)
	}
}

func (c *Core) setLineage(l Lineage) {
	if l != c.state.Lineage {
		c.state.Lineage, c.unsaved, c.out.NewLineage = l, true, true
	}
}

// proposeSeal begins the leader's own entries.
func (c *Core) proposeSeal() {
	if c.ballot != firstBallot && !c.changing {
		c.propose(Nop, binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, uint64(c.ballot)), c.rng.Uint32()))
	}
}

// withoutLeftovers drops the entries that lie behind a seal and have a lower ballot. They were not chosen, or the seal's leader would
// have found them. And they must not be now: their changes would undo those that the newer leader has acknowledged.
// entries are ordered by position.
func withoutLeftovers(l Lineage, entries []Entry) map[uint64]Entry {
	kept, seals, floor := map[uint64]Entry{}, l.seals(), Ballot(0)
	for _, e := range entries {
		for ; len(seals) > 0 && seals[0].position() < e.Position; seals = seals[1:] {
			floor = max(floor, seals[0].ballot())
		}
		if e.Ballot < floor {
			continue
		}
		kept[e.Position] = e
		if s := sealOf(e); s != "" {
			floor = max(floor, s.ballot())
		}
	}
	return kept
}
