// Package summary keeps what remains of a team's one-off jobs for api.SummaryRetention: how each job, array or gang has ended, what
// it has used, and how to run it again. See docs/design/jobs.md#summaries-and-retries.
//
// A summary for whose results the queue has shown a date stays for its whole time; promise.go bounds those. The others are in three
// lists, each with its own bounds, so that one kind of job can't push out another. A team that ends 100,000 single jobs a day still has
// last week's arrays and failures.
//
//mezzo:pure package
package summary

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/readable"
	"mezzo/orchestrator/core/avoid"
	"mezzo/orchestrator/core/queue"
	"mezzo/orchestrator/core/sizing"
	"mezzo/orchestrator/core/state"
)

// The bounds of each list of summaries without a promise. It takes at most one of memoryParts parts of the team's service_memory, too.
const (
	maxSummaries = 10_000
	maxBytes     = 8 << 20
	memoryParts  = 32
)

// maxRecipeBytes limits the promised summaries with a recipe that one Flush saves.
const maxRecipeBytes = 2 << 20

// maxMessageBytes limits the message of a summary.
const maxMessageBytes = 200

// Summary is what remains of a job, an array or a gang. It is stored as JSON. Only Store.Expose changes it.
type Summary struct {
	Shown  api.OneOff `json:"shown"`
	Ends   queue.Ends `json:"ends,omitempty"`   // of its elements, or of a single job that has a Recipe
	Recipe *Recipe    `json:"recipe,omitempty"` // nil unless it can be retried
	// Serial is set for a failure that nobody has seen or asked for. It orders these within the team; see NextSerial.
	Serial uint64 `json:"serial,omitempty"`
	// Table replaces Ends for an array that has one. Store.Remove deletes its records too.
	Table *queue.Table `json:"-"`

	bytes, footprint int64 // its estimated memory, and the part of that which state.RecordBytes does not cover
}

// Recipe has what a retry needs to make a job again. Its fields are those of state.OneOffRecord, queue.Array and gang.Gang.
type Recipe struct {
	Version    state.VersionRecord `json:"version"` // only with its spec and its author
	Entry      queue.Entry         `json:"entry,omitzero"`
	Profile    sizing.Profile      `json:"profile,omitzero"`
	Project    string              `json:"project,omitempty"`
	Service    string              `json:"service,omitempty"`
	Shares     bool                `json:"shares,omitempty"`
	Leaves     bool                `json:"leaves,omitempty"`
	AnyNetwork bool                `json:"any_network,omitempty"`
	Parallel   int                 `json:"parallel,omitempty"`
	PerAgent   int                 `json:"per_agent,omitempty"`
	FailedOn   avoid.Record        `json:"failed_on,omitzero"`
	// ExposedBy names a change since the job's end that its powers would have forbidden while it ran. It then can't be retried.
	ExposedBy string `json:"exposed_by,omitempty"`

	Spec *spec.Service `json:"-"` // decoded from Version; must not be changed
}

// gaps says what the summaries may lack. It is stored as JSON. Each time stays for at least api.SummaryRetention.
type gaps struct {
	Forgotten time.Time `json:"forgotten,omitzero"` // the latest end of a summary that a full list has lost
	Restored  time.Time `json:"restored,omitzero"`  // the latest restore from a backup
}

const gapsKey = "summaries/gaps"

func keyOf(id string) string { return "summary/" + id }

// list has the summaries of one kind.
type list struct {
	all   []*Summary // the oldest first
	bytes int64      // the sum of theirs
}

// Store has the summaries of one team.
type Store struct {
	store     *state.Store        // has the journal, the time and the limits
	lists     [4]list             // see listOf
	byID      map[string]*Summary // those of all lists
	maxBytes  int64               // of each list
	footprint int64               // the sum of theirs
	serial    uint64              // the highest Serial that it has had
	gaps      gaps
	recipes   state.ByInputs[*Summary] // those with a Recipe

	singlePool, arrayPool pool                   // count the summaries of promisedList, and reserved
	reserved              map[string]reservation // by ID
	recipeBytes           int                    // of the records with a Recipe that Add has got since the last call of Expire
}

// Load returns a Store with the summaries of records.
//
// Errors: errs.Corrupt.
func Load(store *state.Store, records map[string][]byte) (*Store, error) {
	st := &Store{store: store, byID: map[string]*Summary{}, maxBytes: maxBytes, reserved: map[string]reservation{}}
	st.singlePool, st.arrayPool = newPool(store.Config.MemoryBytes, singleParts), newPool(store.Config.MemoryBytes, arrayParts)
	if limit := store.Config.MemoryBytes; limit > 0 {
		st.maxBytes = min(maxBytes, limit/memoryParts)
	}
	err := state.EachRecord(records, func(kind, _ string, data []byte) error {
		if kind == "summaries" {
			return json.Unmarshal(data, &st.gaps)
		}
		s := &Summary{}
		if err := json.Unmarshal(data, s); err != nil {
			return err
		}
		s.measure(data)
		st.insert(s)
		if s.Recipe == nil {
			return nil
		}
		s.Recipe.Spec = &spec.Service{}
		return json.Unmarshal(s.Recipe.Version.SpecJSON, s.Recipe.Spec)
	}, "summary", "summaries")
	for i := range st.lists {
		slices.SortStableFunc(st.lists[i].all, func(a, b *Summary) int { return a.Shown.Ended.Compare(b.Shown.Ended) })
	}
	return st, err
}

// measure estimates the memory of a summary from its record. A record with a recipe counts like a spec. That also limits the
// recipes in one entry of the log, however many jobs fail at once.
func (s *Summary) measure(record []byte) {
	s.footprint = 0
	if s.Recipe != nil {
		s.footprint = state.VersionBytes(len(record), spec.Patterns{})
	}
	s.bytes = int64(state.RecordBytes(keyOf(s.Shown.ID), record)) + s.footprint + s.tableBytes()
}

func (s *Summary) tableBytes() int64 { return int64(s.Table.Bytes(state.RecordBytes("", nil))) }

// SetTable gives the summary with an ID a loaded Table. With nil, it takes the Table away, so that Remove spares it.
func (st *Store) SetTable(id string, t *queue.Table) {
	s := st.byID[id]
	before := s.tableBytes()
	s.Table = t
	added := s.tableBytes() - before
	s.bytes += added
	st.count(s, added)
}

// count adds bytes of a summary to the sums of its list and its pool.
func (st *Store) count(s *Summary, bytes int64) {
	st.listOf(s).bytes += bytes
	if s.isPromised() {
		st.poolOf(&s.Shown).add(s.Shown.User, bytes)
	}
}

// MostElements returns the size of the largest array whose Table takes at most half of its list.
func (st *Store) MostElements() int { return int(st.maxBytes / 2 / queue.ReservedBytes) }

// promisedList is the index of the list that loses no summary before its time.
const promisedList = 3

func (st *Store) listOf(s *Summary) *list {
	switch {
	case s.isPromised():
		return &st.lists[promisedList]
	case s.Shown.Array.Count > 0:
		return &st.lists[0]
	case s.Shown.Succeeded():
		return &st.lists[1]
	}
	return &st.lists[2]
}

// Add saves the summary of a job that has just ended, without the details of Shown. It makes room for it in its list.
func (st *Store) Add(s *Summary) {
	job := &s.Shown
	job.Message = readable.Cut(job.Message, maxMessageBytes)
	job.Healthy, job.Notes, job.NewVolumes = nil, nil, nil
	job.Address, job.ContainerID = "", ""
	record := state.Encode(s)
	s.measure(record)
	if s.Recipe != nil {
		st.recipeBytes += len(record)
	}
	// A large recipe would push out most other summaries. And no list limits how many promised ones enter one entry of the log.
	if s.bytes-s.tableBytes() > st.maxBytes/2 || s.isPromised() && st.recipeBytes > maxRecipeBytes {
		s.Recipe = nil
		record = state.Encode(s)
		s.measure(record)
	}
	st.release(job.ID)
	st.Remove(job.ID)
	st.insert(s)
	st.store.Journal.Put(keyOf(job.ID), json.RawMessage(record))
	l := st.listOf(s)
	for freed := int64(0); st.overflows(l) && freed < s.bytes; { // After a lower limit, Expire removes the rest.
		freed += l.all[0].bytes
		st.pushOut(l)
	}
}

// Expose sets Recipe.ExposedBy of a summary that Recipes has returned, and of those that it stands for.
func (st *Store) Expose(id, change string) {
	for _, s := range st.recipes.GroupOf(st.byID[id]) {
		st.expose(s, change)
	}
}

func (st *Store) expose(s *Summary, change string) {
	st.recipes.Put(s)
	st.count(s, -s.bytes)
	st.footprint -= s.footprint
	s.Recipe.ExposedBy = readable.Cut(change, maxMessageBytes)
	record := state.Encode(s)
	s.measure(record)
	st.count(s, s.bytes)
	st.footprint += s.footprint
	st.store.Journal.Put(keyOf(s.Shown.ID), json.RawMessage(record))
}

func (st *Store) insert(s *Summary) {
	l := st.listOf(s)
	l.all = append(l.all, s)
	st.count(s, s.bytes)
	st.footprint += s.footprint
	st.byID[s.Shown.ID] = s
	st.serial = max(st.serial, s.Serial)
	if s.Recipe != nil {
		st.recipes.Put(s)
	}
}

func (st *Store) overflows(l *list) bool {
	return l != &st.lists[promisedList] && (len(l.all) > maxSummaries || l.bytes > st.maxBytes)
}

// pushOut removes the oldest summary of a list before its time.
func (st *Store) pushOut(l *list) {
	oldest := &l.all[0].Shown
	st.gaps.Forgotten = state.Latest(st.gaps.Forgotten, oldest.Ended)
	st.store.Journal.Put(gapsKey, &st.gaps)
	st.Remove(oldest.ID)
}

// Remove deletes the summary with an ID, if there is one.
func (st *Store) Remove(id string) {
	s := st.byID[id]
	if s == nil {
		return
	}
	l := st.listOf(s)
	if i := slices.Index(l.all, s); i > 0 {
		l.all = slices.Delete(l.all, i, i+1)
	} else { // the usual case, which must not copy the list
		l.all[0] = nil
		l.all = l.all[1:]
	}
	st.count(s, -s.bytes)
	st.footprint -= s.footprint
	delete(st.byID, id)
	if s.Table != nil {
		s.Table.Delete()
	}
	st.recipes.Delete(s)
	st.store.Compaction.Removed(1)
	st.store.Journal.Put(keyOf(id), nil)
}

// Expire deletes what is too old, and sets the time of the next Flush. hasArrays says that some arrays have not ended.
func (st *Store) Expire(hasArrays bool) {
	st.recipeBytes = 0
	for i := range st.lists {
		st.expire(&st.lists[i])
	}
	next := gaps{Forgotten: st.unlessExpired(st.gaps.Forgotten), Restored: st.unlessExpired(st.gaps.Restored)}
	if hasArrays || len(st.byID) > 0 { // An array of the backup can run for any time, and can be retried for a while after that.
		next.Restored = st.gaps.Restored
	}
	if next == (gaps{}) {
		st.forgetGaps()
	} else if next != st.gaps {
		st.gaps = next
		st.store.Journal.Put(gapsKey, &st.gaps)
	}
}

// unlessExpired returns t, or zero if it is older than api.SummaryRetention. It asks for a Flush at that time.
func (st *Store) unlessExpired(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	expiry := st.store.Clock.Expiry(st.store.Now, t, api.SummaryRetention)
	if !expiry.After(st.store.Now) {
		return time.Time{}
	}
	st.store.WakeAt(expiry)
	return t
}

func (st *Store) expire(l *list) {
	for now := st.store.Now; len(l.all) > 0; {
		oldest := &l.all[0].Shown
		switch expiry := st.store.Clock.Expiry(now, oldest.Ended, api.SummaryRetention); {
		case expiry.After(now) && !st.overflows(l):
			st.store.WakeAt(expiry)
			return
		case st.store.Journal.Full():
			st.store.WakeAt(now)
			return
		case expiry.After(now):
			st.pushOut(l)
		default:
			st.Remove(oldest.ID)
		}
	}
}

func (st *Store) forgetGaps() {
	if st.gaps != (gaps{}) {
		st.gaps = gaps{}
		st.store.Journal.Put(gapsKey, nil)
	}
}

// Forget deletes as many summaries as fit into one Flush, and reports whether more are left.
func (st *Store) Forget() (more bool) {
	for i := range st.lists {
		for l := &st.lists[i]; len(l.all) > 0 && !st.store.Journal.Full(); {
			st.Remove(l.all[0].Shown.ID)
		}
	}
	st.forgetGaps()
	return len(st.byID) > 0
}

// NoteRestore records that the summaries are those of a backup. hasArrays says that the backup has arrays that have not ended.
func (st *Store) NoteRestore(hasArrays bool) {
	if hasArrays || len(st.byID) > 0 {
		st.gaps.Restored = st.store.Config.Restored
		st.store.Journal.Put(gapsKey, &st.gaps)
	}
}

// FromBackup reports whether a job is older than a restore. A user may have retried it after the backup was taken.
func (st *Store) FromBackup(job *api.OneOff) bool { return job.Submitted.Before(st.gaps.Restored) }

// Get returns the summary with an ID, or nil.
func (st *Store) Get(id string) *Summary { return st.byID[id] }

// All returns all summaries. The caller must not add or remove any meanwhile.
func (st *Store) All() iter.Seq[*Summary] {
	return func(yield func(*Summary) bool) {
		for i := range st.lists {
			for _, s := range st.lists[i].all {
				if !yield(s) {
					return
				}
			}
		}
	}
}

// Retryable is like All for the summaries that have a Recipe.
func (st *Store) Retryable() iter.Seq[*Summary] {
	return func(yield func(*Summary) bool) {
		for s := range st.All() {
			if s.Recipe != nil && !yield(s) {
				return
			}
		}
	}
}

// Recipes returns one of the Retryable summaries for each state.InputKey. Exposed jobs stand only for each other.
func (st *Store) Recipes() []*Summary {
	return st.recipes.Firsts(func(s *Summary) state.InputKey {
		key := state.InputKeyOf(s.Recipe.Spec, &s.Recipe.Version)
		if s.Recipe.ExposedBy != "" {
			key += " exposed"
		}
		return key
	})
}

// History returns the summaries that a filter selects, without Team.
func (st *Store) History(f api.HistoryFilter) api.JobHistory {
	var found []*api.OneOff
	for s := range st.All() {
		job := &s.Shown
		named := job.Name == cmp.Or(f.Name, job.Name) && job.User == cmp.Or(f.User, job.User)
		if named && !job.Ended.Before(f.Since) && (!f.Failed || !job.Succeeded()) {
			found = append(found, job)
		}
	}
	slices.SortFunc(found, func(a, b *api.OneOff) int { return cmp.Or(b.Ended.Compare(a.Ended), cmp.Compare(a.ID, b.ID)) })
	shown := min(len(found), api.MaxQueueShown, cmp.Or(max(f.Limit, 0), api.MaxQueueShown))
	h := api.JobHistory{Jobs: make([]api.OneOff, shown), Omitted: len(found) - shown}
	for i := range h.Jobs {
		h.Jobs[i] = *found[i]
	}
	if !st.gaps.Forgotten.Before(f.Since) {
		h.Forgotten = st.gaps.Forgotten
	}
	return h
}

// NextSerial returns the Serial for a new summary. It rises also if the clock goes back, and after all summaries have expired.
func (st *Store) NextSerial() uint64 {
	return max(st.serial+1, uint64(max(st.store.Now.UnixMicro(), 0)))
}

// FailedAfter returns the summaries whose Serial is higher than serial.
func (st *Store) FailedAfter(serial uint64) (found api.FailedJobs) {
	if st.serial <= serial {
		return found
	}
	for s := range st.All() {
		if s.Serial <= serial {
			continue
		}
		found.Count++
		if s.Serial > found.Serial {
			found.Latest, found.Serial = s.Shown, s.Serial
		}
	}
	return found
}

// Footprint estimates the bytes of memory that state.RecordBytes does not cover.
func (st *Store) Footprint() int64 { return st.footprint }

// Compact frees the unused room of the lists.
func (st *Store) Compact(x *state.Compaction) {
	state.ShrinkMap(x, &st.byID)
	state.ShrinkMap(x, &st.reserved)
	st.recipes.Compact(x)
	for i := range st.lists {
		state.ShrinkSlice(x, &st.lists[i].all)
	}
}
