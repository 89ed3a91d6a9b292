package history

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"slices"
	"time"

	"mezzo/api/wire/link"
)

// Name is the name of the variable with the Chain. It is outside the registry (see ensemble.ComponentPrefix).
const Name = "registry.history"

// maxTerms is how many ended terms a Chain keeps. Each election writes about 40 bytes for each.
const maxTerms = 256

// Chain describes the history that has led to the masters' state. It is stored as JSON. The zero value is that of a new log.
type Chain struct {
	// Epoch rises with each pause after a restore. The other fields cover only the terms since then.
	Epoch uint64 `json:"epoch,omitempty"`
	// Forgotten is the position at which the last term ended that no longer fits into Ended.
	Forgotten uint64      `json:"forgotten,omitempty"`
	Ended     []EndedTerm `json:"ended,omitempty"` // the oldest first
	Term      uint64      `json:"term,omitempty"`  // the ID of the term that has stored the Chain; 0 if none has
	// Cluster is a random number that signs the marks of an unsecured cluster. It is no secret, and only tells clusters apart.
	Cluster uint64 `json:"cluster,omitempty"`
}

// EndedTerm is a term, and the position of the last change that the next term has found.
type EndedTerm struct {
	ID  uint64 `json:"id"`
	End uint64 `json:"end"`
}

// Decode returns the Chain in a variable. A value that is empty or unreadable gives the zero Chain, which lacks all marks.
func Decode(value []byte) (c Chain) {
	if json.Unmarshal(value, &c) != nil {
		return Chain{}
	}
	return c
}

// Encode returns the value of the variable.
func (c Chain) Encode() []byte {
	value, _ := json.Marshal(c) // numbers can't fail
	return value
}

// Begin returns the Chain of a new term. id must be random and not 0. inherited is the position of the last change before the term.
func (c Chain) Begin(id, inherited uint64) Chain {
	if c.Term != 0 {
		c.Ended = append(slices.Clone(c.Ended), EndedTerm{c.Term, inherited})
	}
	if excess := len(c.Ended) - maxTerms; excess > 0 {
		c.Forgotten, c.Ended = c.Ended[excess-1].End, c.Ended[excess:]
	}
	if c.Term = id; c.Cluster == 0 {
		c.Cluster = id
	}
	return c
}

// overrule returns the Chain of a new epoch, which is later than that of c and than seen. A counter would repeat if the same disk
// were restored twice, so the epoch is also at least the Unix time. A wrong clock can only cause a second pause.
func (c Chain) overrule(now time.Time, seen uint64) Chain {
	return Chain{Epoch: max(c.Epoch+1, seen+1, uint64(max(now.Unix(), 0))), Cluster: c.Cluster}
}

// Mark returns the signed mark of a position in c.Term. key is the masters' secret; it is empty in an unsecured cluster.
func (c Chain) Mark(key []byte, position uint64) *link.Mark {
	m := &link.Mark{Epoch: c.Epoch, Term: c.Term, Position: position}
	m.Signature = c.sign(key, m)
	return m
}

// sign returns the signature of m. Marks outlive releases, so the signed text must never change.
func (c Chain) sign(key []byte, m *link.Mark) []byte {
	if len(key) == 0 {
		key = binary.BigEndian.AppendUint64(nil, c.Cluster)
	}
	text := []byte("a mark of the masters' history")
	for _, n := range []uint64{m.GetEpoch(), m.GetTerm(), m.GetPosition()} {
		text = binary.BigEndian.AppendUint64(text, n)
	}
	mac := hmac.New(sha256.New, key)
	mac.Write(text)
	return mac.Sum(nil)[:16]
}

// Lacks reports whether m proves that a leader of this cluster has had changes that are missing from the history in c. position
// is that of the last change in c.Term. m may be nil.
func (c Chain) Lacks(key []byte, m *link.Mark, position uint64) bool {
	switch {
	case !hmac.Equal(m.GetSignature(), c.sign(key, m)):
		return false
	case m.GetEpoch() != c.Epoch:
		return m.GetEpoch() > c.Epoch
	case m.GetTerm() == c.Term:
		return m.GetPosition() > position
	}
	if i := slices.IndexFunc(c.Ended, func(t EndedTerm) bool { return t.ID == m.GetTerm() }); i >= 0 {
		return m.GetPosition() > c.Ended[i].End
	}
	return m.GetPosition() > c.Forgotten // An agent that was away for maxTerms elections is no reason to pause.
}
