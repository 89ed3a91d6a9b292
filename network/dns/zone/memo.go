package zone

import (
	"slices"

	"mezzo/network/view"
)

const (
	// costlyRecords is the number of records above which an answer is worth keeping.
	costlyRecords = 64
	// maxMemoValues bounds the addresses and targets in a memo, besides those of one answer.
	maxMemoValues = 100_000
)

// memo keeps costly answers, the oldest first.
type memo []memoEntry

type memoEntry struct {
	client  Client
	name    string
	sources []*view.Network // the states of the client's networks
	answer  Answer
}

// get returns the answer that a client got while its networks had the same states.
func (m memo) get(c Client, name string, sources []*view.Network) (Answer, bool) {
	for _, e := range m {
		if e.client.Address == c.Address && e.name == name && slices.Equal(e.sources, sources) &&
			e.client.Project == c.Project && slices.Equal(e.client.ProjectNames, c.ProjectNames) {
			return e.answer, true
		}
	}
	return Answer{}, false
}

// put adds an answer. It drops the answers for earlier states of the same networks, which would keep those states in memory.
// If the memo is full, it also drops the oldest answers.
func (m *memo) put(c Client, name string, sources []*view.Network, a Answer) {
	*m = slices.DeleteFunc(*m, func(e memoEntry) bool {
		return slices.Equal(e.client.Networks, c.Networks) && !slices.Equal(e.sources, sources)
	})
	*m = append(*m, memoEntry{c, name, sources, a})
	values := 0
	for i, e := range slices.Backward(*m) {
		if values > maxMemoValues {
			*m = slices.Delete(*m, 0, i+1)
			return
		}
		values += max(cap(e.answer.Addresses)+cap(e.answer.Targets), maxMemoValues/256)
	}
}
