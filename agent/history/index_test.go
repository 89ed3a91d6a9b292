package history_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"mezzo/agent/history"
	v1 "mezzo/api/mesos/v1"
	pb "mezzo/api/wire/history"
)

// model is a naive reference implementation of history.Index. It keeps the entries in an unordered
// slice and scans all of them for every decision.
type model struct {
	limits history.Limits
	all    []history.Entry
}

func compareEnded(a, b history.Entry) int {
	return cmp.Or(a.Ended.Compare(b.Ended), cmp.Compare(a.Container, b.Container))
}

// bytes returns the total size of the matching entries.
func (m *model) bytes(match func(history.Entry) bool) (sum int) {
	for _, e := range m.all {
		if match(e) {
			sum += e.Bytes
		}
	}
	return sum
}

// dropOldest removes the oldest matching entry and returns its container ID.
func (m *model) dropOldest(match func(history.Entry) bool) string {
	oldest := -1
	for i, e := range m.all {
		if match(e) && (oldest < 0 || compareEnded(e, m.all[oldest]) < 0) {
			oldest = i
		}
	}
	container := m.all[oldest].Container
	m.all = slices.Delete(m.all, oldest, oldest+1)
	return container
}

// add mirrors Index.Add. It first enforces the limit of e's framework. Then, while the total is too
// large, it drops the oldest entry of the role that uses the most bytes (ties go to the first name).
func (m *model) add(e history.Entry) (dropped []string) {
	m.all = slices.DeleteFunc(m.all, func(o history.Entry) bool { return o.Container == e.Container })
	m.all = append(m.all, e)
	sameFramework := func(o history.Entry) bool { return o.Framework == e.Framework }
	for m.bytes(sameFramework) > m.limits.FrameworkBytes {
		dropped = append(dropped, m.dropOldest(sameFramework))
	}
	everything := func(history.Entry) bool { return true }
	for m.bytes(everything) > m.limits.TotalBytes {
		largest, largestBytes := "", 0
		for _, o := range m.all {
			b := m.bytes(func(p history.Entry) bool { return p.Account == o.Account })
			if b > largestBytes || b == largestBytes && o.Account < largest {
				largest, largestBytes = o.Account, b
			}
		}
		dropped = append(dropped, m.dropOldest(func(o history.Entry) bool { return o.Account == largest }))
	}
	return dropped
}

func (m *model) expire(now time.Time) (dropped []string) {
	m.all = slices.DeleteFunc(m.all, func(e history.Entry) bool {
		old := e.Ended.Before(now.Add(-m.limits.MaxAge))
		if old {
			dropped = append(dropped, e.Container)
		}
		return old
	})
	return dropped
}

// find mirrors Index.Select: it returns the container IDs of the matching entries. Those with the exact ID come first,
// then those with the name, and then the rest, each newest first.
func (m *model) find(q *pb.Query) (found []string) {
	slices.SortFunc(m.all, func(a, b history.Entry) int { return compareEnded(b, a) })
	var byID, byName []string
	for _, e := range m.all {
		taskMatches := q.Task == nil || e.Name == q.GetTask() || strings.HasPrefix(e.Task, q.GetTask())
		frameworkMatches := q.FrameworkId == nil || q.GetFrameworkId().GetValue() == e.Framework
		recentEnough := q.Since == nil || !e.Ended.Before(time.Unix(0, q.GetSince().GetNanoseconds()))
		switch {
		case !taskMatches || !frameworkMatches || !recentEnough:
		case e.Task == q.GetTask():
			byID = append(byID, e.Container)
		case e.Name == q.GetTask():
			byName = append(byName, e.Container)
		default:
			found = append(found, e.Container)
		}
	}
	found = slices.Concat(byID, byName, found)
	return found[:min(len(found), int(q.GetLimit()))]
}

// TestIndex checks that the index drops and selects the same records as the model, for random
// sequences of additions, expiries and queries.
func TestIndex(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limits := history.Limits{MaxAge: 10 * time.Second, FrameworkBytes: 40, TotalBytes: 100}
		index, m := history.New(limits), &model{limits: limits}
		now := time.Unix(1000, 0)
		sorted := func(list []string) []string { slices.Sort(list); return list }
		pick := func(label string, from ...string) string { return rapid.SampledFrom(from).Draw(t, label) }
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				// The ranges are small, so that containers are replaced and both size limits are
				// reached often. Each role has two frameworks, such as "a1" and "a2".
				role := pick("role", "a", "b", "c")
				n := rapid.IntRange(0, 30).Draw(t, "container")
				e := history.Entry{
					Container: fmt.Sprint("c", n), Task: fmt.Sprint(pick("task", "x-", "y-"), n), Name: pick("name", "x", "y"),
					Framework: role + pick("framework", "1", "2"), Account: role,
					Ended: now.Add(-time.Duration(rapid.IntRange(0, 3).Draw(t, "seconds ago")) * time.Second),
					Bytes: rapid.IntRange(1, 50).Draw(t, "bytes"),
				}
				if got, want := index.Add(e), m.add(e); !slices.Equal(got, want) {
					t.Fatalf("add %v: dropped %v, want %v", e, got, want)
				}
			},
			"expire": func(t *rapid.T) {
				now = now.Add(time.Duration(rapid.IntRange(0, 5).Draw(t, "elapsed seconds")) * time.Second)
				if got, want := sorted(index.Expire(now)), sorted(m.expire(now)); !slices.Equal(got, want) {
					t.Fatalf("expire: dropped %v, want %v", got, want)
				}
			},
			"find": func(t *rapid.T) {
				q := &pb.Query{Limit: proto.Uint32(uint32(rapid.IntRange(0, 10).Draw(t, "limit")))}
				if rapid.Bool().Draw(t, "by task") {
					q.Task = proto.String(pick("name or ID prefix", "x", "y", "x-1", "y-22", ""))
				}
				if rapid.Bool().Draw(t, "by framework") {
					q.FrameworkId = &v1.FrameworkID{Value: proto.String(pick("framework", "a1", "b2", "nobody"))}
				}
				if rapid.Bool().Draw(t, "by time") {
					q.Since = &v1.TimeInfo{Nanoseconds: proto.Int64(now.Add(-2 * time.Second).UnixNano())}
				}
				if got, _ := index.Select(q); !slices.Equal(got, m.find(q)) {
					t.Fatalf("find %v: %v, want %v", q, got, m.find(q))
				}
			},
			"": func(t *rapid.T) { // rapid runs this invariant check after every action
				wantBytes := m.bytes(func(history.Entry) bool { return true })
				if index.Len() != len(m.all) || index.Bytes() != wantBytes || wantBytes > limits.TotalBytes {
					t.Fatalf("%d records of %d bytes, want %d of %d", index.Len(), index.Bytes(), len(m.all), wantBytes)
				}
			},
		})
	})
}

// TestHistoryIsShared checks that a principal with many roles and frameworks loses its own records, and not those of another.
func TestHistoryIsShared(t *testing.T) {
	x := history.New(history.Limits{MaxAge: time.Hour, FrameworkBytes: 100, TotalBytes: 100})
	add := func(container, principal string, bytes int) {
		task := &v1.Task{FrameworkId: &v1.FrameworkID{Value: &container}}
		x.Add(history.EntryOf(&pb.Record{ContainerId: &container, Principal: &principal, Role: &container, Task: task}, bytes))
	}
	add("kept", "modest", 10)
	for i := range 200 {
		add(fmt.Sprint(i), "greedy", 1)
	}
	if !x.Has("kept") || x.Bytes() > 100 {
		t.Errorf("the other principal's record is kept: %t; all have %d bytes", x.Has("kept"), x.Bytes())
	}
}
