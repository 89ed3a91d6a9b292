package queue

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
)

// TableKind is the kind of the records of all Tables. The keys are:
//
//	elements/ID/all      the indexes of the array's elements
//	elements/ID/range/N  a Range
//	elements/ID/page/N   a page of cells
//	elements/ID/names/N  some of the names to which the cells refer
const TableKind = "elements"

const (
	pageCells   = 256
	namesAtOnce = 16 // in one record
)

// ReservedBytes is the most that a Table needs for one element, apart from the names of the agents.
const ReservedBytes = 16

// Journal saves records, as state.Journal does.
type Journal interface{ Put(key string, value any) }

// Table describes the elements of an array that are no jobs: those that wait in a range, and those that have ended. It lasts as long
// as the array or its summary. It consists of small records, so the end of an element writes the same amount for any array.
type Table struct {
	id      string
	all     api.IndexSet
	ranges  []*Range     // an index is in at most one, apart from those that a range which waits has passed
	pages   map[int]page // by the position of their elements in all, divided by pageCells
	names   [][3]string  // each is a state with its reason and its date, or the ID of an agent with its host and the task's framework
	journal Journal
}

// Range is a set of elements that have not become jobs. It is stored as JSON.
//
// While a range waits, its first element is a job with Entry.Range set, and the range means only the higher indexes. So a launch
// need not rewrite the record.
type Range struct {
	Number  int          `json:"number"` // from 1
	Indexes api.IndexSet `json:"indexes"`
	// These are set once the elements have ended together, without a task. They are the fields of api.OneOff.
	State   string    `json:"state,omitempty"`
	Reason  string    `json:"reason,omitempty"`
	Message string    `json:"message,omitempty"`
	Ended   time.Time `json:"ended,omitzero"`
}

// StoredBytes estimates the size of the record.
func (r *Range) StoredBytes() int { return len("9999999-9999999,")*r.Indexes.Ranges() + len(r.Message) }

// cell is the latest end of an element as a job. It stays during a retry, and gives the next task its number. The zero value is
// for an element that has never ended as a job.
type cell struct {
	outcome  uint64 // 2*(1+N) for Table.names[N], plus 1 for End.Launched
	exitCode uint64 // 0 if it is unknown, and otherwise 1 plus the code as a uint32
	retried  uint64
	agent    uint64 // 0 if it had none, and otherwise 1+N for Table.names[N]
}

// page has the fields of up to pageCells cells, as varints. It is replaced, never changed in place.
type page []byte

// StoredBytes returns the size of the record, which is in base64.
func (p page) StoredBytes() int { return len(p)*4/3 + 6 }

// cells appends the cells of p to a list. ok is false if p is damaged.
func (p page) cells(list []cell) (_ []cell, ok bool) {
	for len(p) > 0 {
		var fields [4]uint64
		for i := range fields {
			value, size := binary.Uvarint(p)
			if size <= 0 {
				return list, false
			}
			fields[i], p = value, p[size:]
		}
		list = append(list, cell{fields[0], fields[1], fields[2], fields[3]})
	}
	return list, true
}

// NewTable saves and returns the Table of a new array, which has no range yet.
func NewTable(journal Journal, id string, all api.IndexSet) *Table {
	t := &Table{id: id, all: all, pages: map[int]page{}, journal: journal}
	journal.Put(TablePrefix(id)+"all", all)
	return t
}

// TablePrefix returns the prefix of the keys of an array's Table.
func TablePrefix(id string) string { return TableKind + "/" + id + "/" }

func (t *Table) key(part string, n int) string {
	return TablePrefix(t.id) + part + "/" + strconv.Itoa(n)
}

// Tables has loaded tables, by the IDs of their arrays.
type Tables map[string]*Table

var errDamaged = errors.New("its table of elements is damaged")

// Load adds a record of TableKind, whose key is given without that kind. Call it for all such records in the order of their keys.
func (all Tables) Load(journal Journal, name string, data []byte) error {
	id, rest, _ := strings.Cut(name, "/")
	part, number, _ := strings.Cut(rest, "/")
	if part == "all" {
		all[id] = &Table{id: id, pages: map[int]page{}, journal: journal}
		return json.Unmarshal(data, &all[id].all)
	}
	t := all[id]
	n, err := strconv.ParseUint(number, 10, 24)
	if t == nil || err != nil {
		return errDamaged
	}
	switch part {
	case "range":
		t.ranges = append(t.ranges, &Range{})
		return json.Unmarshal(data, t.ranges[len(t.ranges)-1])
	case "names":
		var some [][3]string
		err := json.Unmarshal(data, &some)
		first := int(n) * namesAtOnce
		t.names = append(t.names, make([][3]string, max(first+len(some)-len(t.names), 0))...)
		copy(t.names[first:], some)
		return err
	}
	var p page
	if err := json.Unmarshal(data, &p); err != nil {
		return err
	}
	t.pages[int(n)] = p
	cells, ok := p.cells(make([]cell, 0, pageCells))
	if !ok || slices.ContainsFunc(cells, func(c cell) bool { return c.outcome == 1 || max(c.outcome/2, c.agent) > uint64(len(t.names)) }) {
		return errDamaged
	}
	return nil
}

// Delete deletes the records.
func (t *Table) Delete() {
	t.journal.Put(TablePrefix(t.id)+"all", nil)
	for _, r := range t.ranges {
		t.journal.Put(t.key("range", r.Number), nil)
	}
	for _, n := range sorted.Keys(t.pages) {
		t.journal.Put(t.key("page", n), nil)
	}
	for n := 0; n*namesAtOnce < len(t.names); n++ {
		t.journal.Put(t.key("names", n), nil)
	}
}

// Bytes estimates the memory of the records, if each costs overhead besides its key and its value. t may be nil.
func (t *Table) Bytes(overhead int) (bytes int) {
	if t == nil {
		return 0
	}
	records := 2 + len(t.ranges) + len(t.pages) + len(t.names)/namesAtOnce
	bytes = records*(overhead+len(t.key("range", 0))) + (&Range{Indexes: t.all}).StoredBytes()
	for _, r := range t.ranges {
		bytes += r.StoredBytes()
	}
	for _, p := range t.pages {
		bytes += p.StoredBytes()
	}
	for _, name := range t.names {
		bytes += len(name[0]) + len(name[1]) + len(name[2]) + len(`["","",""],`)
	}
	return bytes
}

// AddRange saves a range that waits, and returns its number.
func (t *Table) AddRange(indexes api.IndexSet) int {
	r := &Range{Number: 1}
	for _, other := range t.ranges {
		r.Number = max(r.Number, other.Number+1)
	}
	t.ranges = append(t.ranges, r)
	t.SetIndexes(r, indexes)
	return r.Number
}

// Range returns the range with a number, or nil. t may be nil.
func (t *Table) Range(number int) *Range {
	if t != nil {
		for _, r := range t.ranges {
			if r.Number == number {
				return r
			}
		}
	}
	return nil
}

// SetIndexes replaces the indexes of a range, and saves it. It deletes the range if there are none.
func (t *Table) SetIndexes(r *Range, indexes api.IndexSet) {
	r.Indexes = indexes
	if !indexes.IsZero() {
		t.journal.Put(t.key("range", r.Number), r)
		return
	}
	t.ranges = slices.DeleteFunc(t.ranges, func(other *Range) bool { return other == r })
	t.journal.Put(t.key("range", r.Number), nil)
}

// EndedRange returns the range in which an element has ended, or nil. t may be nil.
func (t *Table) EndedRange(index int) *Range {
	if t != nil {
		for _, r := range t.ranges {
			if r.State != "" && r.Indexes.Has(index) {
				return r
			}
		}
	}
	return nil
}

// Reopen takes elements that are about to wait again out of the ranges that have ended.
func (t *Table) Reopen(indexes api.IndexSet) {
	for _, r := range slices.Clone(t.ranges) {
		if r.State == "" {
			continue
		}
		if rest := r.Indexes.Minus(indexes); rest.Len() < r.Indexes.Len() {
			t.SetIndexes(r, rest)
		}
	}
}

// Set saves how an element has ended as a job. It ignores e.Indexes.
func (t *Table) Set(index int, e End) {
	c := cell{outcome: 2 * t.number([3]string{e.State, e.Reason, t.dateFor(e.ResultsUntil)}), retried: uint64(e.Retried)}
	if e.Launched {
		c.outcome++
	}
	if e.ExitCode != nil {
		c.exitCode = 1 + uint64(uint32(*e.ExitCode))
	}
	if e.AgentID != "" {
		c.agent = t.number([3]string{e.AgentID, e.Host, e.FrameworkID})
	}
	position := t.all.Below(index)
	n, i := position/pageCells, position%pageCells
	var buffer [pageCells]cell
	cells, _ := t.pages[n].cells(buffer[:0])
	cells = cells[:max(len(cells), i+1)]
	cells[i] = c
	p := make(page, 0, 5*len(cells))
	for _, c := range cells {
		for _, value := range [...]uint64{c.outcome, c.exitCode, c.retried, c.agent} {
			p = binary.AppendUvarint(p, value)
		}
	}
	t.pages[n] = p
	t.journal.Put(t.key("page", n), p)
}

// dateFor returns the text under which a cell stores End.ResultsUntil: the Unix time, or "" for no date. Elements share a date that is
// too early by at most a 16th of its distance from the array's first date. So an array that runs for a week has fewer than 200 dates.
func (t *Table) dateFor(until time.Time) string {
	if until.IsZero() {
		return ""
	}
	exact := until.Unix()
	first, closest := exact, int64(0)
	for _, name := range t.names {
		if date := dateIn(name); date != 0 && date <= exact {
			first, closest = min(first, date), max(closest, date)
		}
	}
	if exact-closest > (exact-first)/16 {
		closest = exact
	}
	return strconv.FormatInt(closest, 10)
}

// dateIn returns the Unix time that dateFor has put into a name, or 0.
func dateIn(name [3]string) (date int64) {
	if name[0] == api.OneOffFinished && name[2] != "" {
		date, _ = strconv.ParseInt(name[2], 10, 64)
	}
	return date
}

// number returns 1+N for t.names[N]. It adds the name if that is new.
func (t *Table) number(name [3]string) uint64 {
	i := slices.Index(t.names, name)
	if i < 0 {
		i = len(t.names)
		t.names = append(t.names, name)
		t.journal.Put(t.key("names", i/namesAtOnce), t.names[i-i%namesAtOnce:])
	}
	return uint64(i + 1)
}

// Reader looks up the ends of elements. It is fastest in the order of their indexes. It is valid until the next Table.Set.
type Reader struct {
	table *Table
	page  int // the number of the page that cells has, or -1
	cells []cell
}

// Reader returns a new Reader.
func (t *Table) Reader() *Reader { return &Reader{table: t, page: -1} }

// End returns the latest end of an element, without Indexes. Its State is empty if the element has never ended.
func (r *Reader) End(index int) (e End) {
	t := r.table
	position := t.all.Below(index)
	if n := position / pageCells; n != r.page {
		r.page = n
		r.cells, _ = t.pages[n].cells(r.cells[:0])
	}
	if i := position % pageCells; i < len(r.cells) && r.cells[i].outcome != 0 {
		c := r.cells[i]
		outcome := t.names[c.outcome/2-1]
		e = End{State: outcome[0], Reason: outcome[1], Retried: int(c.retried), Launched: c.outcome%2 == 1}
		if date := dateIn(outcome); date != 0 {
			e.ResultsUntil = time.Unix(date, 0).UTC()
		}
		if c.exitCode != 0 {
			e.ExitCode = new(int(int32(c.exitCode - 1)))
		}
		if c.agent != 0 {
			place := t.names[c.agent-1]
			e.AgentID, e.Host, e.FrameworkID = place[0], place[1], place[2]
		}
	}
	if together := t.EndedRange(index); together != nil {
		return End{State: together.State, Reason: together.Reason, Retried: e.NextRetried()}
	}
	return e
}
