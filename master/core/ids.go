package core

import (
	"fmt"
	"strconv"
	"strings"

	"mezzo/api/ids"
)

// idGenerator generates the IDs of frameworks, agents and offers. Each ID consists of this master's
// unique ID and a sequence number.
//
// Frameworks and agents may register with an ID of their own choosing, so the caller must skip
// generated IDs that are already in use.
type idGenerator struct {
	master string
	// The next sequence number for each kind of ID.
	frameworks, agents, offers uint64
}

func (m *idGenerator) framework() ids.FrameworkID {
	m.frameworks++
	return ids.FrameworkID(fmt.Sprintf("%s-%04d", m.master, m.frameworks-1))
}

func (m *idGenerator) agent() ids.AgentID {
	m.agents++
	return ids.AgentID(fmt.Sprintf("%s-S%d", m.master, m.agents-1))
}

// offer returns the id of an offer or an inverse offer.
func (m *idGenerator) offer() ids.OfferID {
	m.offers++
	return ids.OfferID(m.master + "-O" + strconv.FormatUint(m.offers-1, 10))
}

// isOwn reports whether id has the prefix of the IDs that this master generates.
func (m *idGenerator) isOwn(id string) bool { return strings.HasPrefix(id, m.master+"-") }
