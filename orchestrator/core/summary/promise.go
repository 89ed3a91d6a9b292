package summary

// This file decides for which jobs the queue may show a date until which their results are kept. Nobody can find those results without
// the job's summary, so such a date promises that the summary stays. See docs/design/jobs.md#results.

import (
	"cmp"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/queue"
	"mezzo/orchestrator/core/state"
)

// The promised summaries of single jobs take at most one of singleParts parts of the team's service_memory, and those of arrays and gangs
// one of arrayParts. defaultMemory stands in for a team without that limit.
const (
	singleParts   = 4
	arrayParts    = 8
	defaultMemory = 256 << 20
)

// pool counts the estimated bytes of one kind of promised summaries, including those of arrays that have not ended.
type pool struct {
	maxBytes int64
	bytes    int64            // the sum of byMember
	byMember map[string]int64 // no value is 0
}

func newPool(memoryBytes, parts int64) pool {
	return pool{maxBytes: cmp.Or(memoryBytes, defaultMemory) / parts, byMember: map[string]int64{}}
}

func (p *pool) add(member string, bytes int64) {
	p.bytes += bytes
	if p.byMember[member] += bytes; p.byMember[member] == 0 {
		delete(p.byMember, member)
	}
}

// admits reports whether a member may take more bytes. A member may hold only as much as stays free for the colleagues: half of the
// pool if nobody else uses it, and a third each if two members take all that they can.
func (p *pool) admits(member string, bytes int64) bool {
	return p.byMember[member]+bytes <= p.maxBytes-p.bytes-bytes
}

// reservation is the part of a pool that an array or a gang holds until it has a summary.
type reservation struct {
	member string
	bytes  int64
}

func (st *Store) poolOf(job *api.OneOff) *pool {
	if job.Array.Count > 0 {
		return &st.arrayPool
	}
	return &st.singlePool
}

// isPromised reports whether the queue has shown a date for the summary's results.
func (s *Summary) isPromised() bool { return !s.Shown.ResultsUntil.IsZero() }

// estimate returns the most that the summary of a job will take, if its record has recordBytes.
func estimate(job *api.OneOff, recordBytes int) int64 {
	return int64(recordBytes+job.Array.Count*queue.ReservedBytes) + state.VersionBytes(recordBytes, spec.Patterns{})
}

// Promise reports whether the queue may show a date for the results of a job, an array or a gang. recordBytes estimates the record of its
// summary. The caller must add the summary of a single job at once. An array or a gang keeps the promise until Add.
func (st *Store) Promise(job *api.OneOff, recordBytes int) bool {
	if _, promised := st.reserved[job.ID]; promised {
		return true
	}
	if !st.poolOf(job).admits(job.User, estimate(job, recordBytes)) {
		return false
	}
	st.RenewPromise(job, recordBytes)
	return true
}

// RenewPromise is Promise for an array or a gang that already shows a date, after a failover or a user's retry. It can't fail.
func (st *Store) RenewPromise(job *api.OneOff, recordBytes int) {
	if job.Array.Count == 0 {
		return
	}
	st.release(job.ID)
	r := reservation{job.User, estimate(job, recordBytes)}
	st.reserved[job.ID] = r
	st.arrayPool.add(r.member, r.bytes)
}

// release ends the reservation of an array or a gang, if it has one.
func (st *Store) release(id string) {
	if r, found := st.reserved[id]; found {
		st.arrayPool.add(r.member, -r.bytes)
		delete(st.reserved, id)
	}
}
