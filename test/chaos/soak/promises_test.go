package soak

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func second(n int) time.Time { return time.Unix(int64(1000+n), 0) }

func during(from, to int) span { return span{second(from), second(to)} }

// expectVerdict checks that a judge's error contains a text, or that there is none if the text is empty.
func expectVerdict(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want %q", what, err, want)
	}
}

func TestJudgeRequests(t *testing.T) {
	outages := []outage{{during(10, 20), []user{orders}, ""}, {span{began: second(50)}, allUsers, "h1"}}
	for what, c := range map[string]struct {
		request request
		want    string
	}{
		"in an outage":          {request{span: during(8, 11), user: orders, via: "h2", failure: "reset"}, ""},
		"after it":              {request{span: during(21, 22), user: orders, via: "h2", failure: "reset"}, "reset"},
		"another user":          {request{span: during(12, 13), user: pages, via: "h2", failure: "reset"}, "reset"},
		"a machine that is off": {request{span: during(60, 61), user: pages, via: "h1", failure: "reset"}, ""},
		"another machine":       {request{span: during(60, 61), user: pages, via: "h2", failure: "reset"}, "reset"},
		"a bad version":         {request{span: during(60, 61), user: pages, via: "h1", answer: badVersion}, "bad"},
	} {
		expectVerdict(t, what, judgeRequests([]request{c.request}, outages), c.want)
	}
	old := []request{{span: during(5, 7), user: pages, answer: "v1"}}
	expectVerdict(t, "an old page before the update's end", judgeVersion(old, second(6), "v2"), "")
	expectVerdict(t, "an old page after it", judgeVersion(old, second(4), "v2"), "should be v2")
}

func TestJudgeWrites(t *testing.T) {
	// Snapshots are taken at 10, between a and b, and at 20, between b and c. The write r races with the first.
	var writes []request
	for id, at := range map[string]int{"a": 5, "r": 10, "b": 15, "c": 25, "d": 35, "e": 45} {
		writes = append(writes, request{span: during(at, at+1), user: orders, id: id})
	}
	writes = append(writes, request{span: during(1, 2), user: orders, id: "x", failure: "refused"})
	first, second := rewind{during(30, 32), during(10, 10)}, rewind{during(40, 42), during(20, 20)}
	for _, c := range []struct {
		rewinds     []rewind
		found, want string
	}{
		{nil, "a r b c d e", ""},
		{nil, "a r b c d e x", ""},
		{nil, "a r b d e", "1 acknowledged writes are lost"},
		{[]rewind{first}, "a d e", ""},
		{[]rewind{first}, "a r d e", ""},
		{[]rewind{first}, "d e", "lost"},
		{[]rewind{first}, "a e", "lost"},
		{[]rewind{first}, "a r b c d e", "2 writes are there"},
		{[]rewind{first, second}, "a r b e", ""},
		{[]rewind{first, second}, "a r e", "lost"},
		{[]rewind{first, second}, "a r b d e", "1 writes are there"},
		// The second snapshot is from the time of the first restore, so it has the data from before or after that.
		{[]rewind{first, {during(40, 42), during(31, 31)}}, "a e", ""},
		{[]rewind{first, {during(40, 42), during(31, 31)}}, "a r b c e", ""},
		{[]rewind{first, {during(40, 42), during(31, 31)}}, "r b c e", "lost"},
	} {
		expectVerdict(t, c.found, judgeWrites(writes, orders, c.rewinds, during(50, 51), strings.Fields(c.found)), c.want)
	}
	expectVerdict(t, "the promised snapshot", judgeRecovery(rewind{during(40, 42), first.snapshot}, first.snapshot, []rewind{first}), "")
	expectVerdict(t, "a discarded one", judgeRecovery(second, first.snapshot, []rewind{first}), "discarded")
	expectVerdict(t, "an older one", judgeRecovery(first, second.snapshot, nil), "protected by")
}

// shown returns a glance for each second: 100 in each of the states.
func shown(states ...string) (all []glance) {
	for i := range 100 * len(states) {
		all = append(all, glance{second(i), states[i/100]})
	}
	return all
}

func TestJudgeStatus(t *testing.T) {
	failing := func(from, to int) (all []request) {
		for i := range 200 {
			all = append(all, request{span: during(i, i), user: queries})
			if from <= i && i < to {
				all[i].failure = "refused"
			}
		}
		return all
	}
	expectVerdict(t, "a late status", judgeStatus(shown(healthy, down), failing(90, 200), queries, nil), "")
	expectVerdict(t, "a dead service", judgeStatus(shown(healthy, healthy), failing(90, 150), queries, nil), "was healthy")
	expectVerdict(t, "a living one", judgeStatus(shown(healthy, down), failing(90, 120), queries, nil), "was down")
	expectVerdict(t, "a silent agent", judgeStatus(shown(healthy, down), failing(0, 0), queries, []span{during(95, 190)}), "")
}

func TestJudgeNotices(t *testing.T) {
	once, twice := shown(healthy, down, healthy), shown(healthy, down, healthy, down, healthy)
	told := []notice{{second(105), true}, {second(220), false}, {second(305), true}, {second(470), false}}
	expectVerdict(t, "no outage", judgeNotices(shown(healthy), nil), "")
	expectVerdict(t, "all is told", judgeNotices(twice, told), "")
	expectVerdict(t, "nothing is", judgeNotices(once, nil), "of the outage")
	expectVerdict(t, "no end", judgeNotices(once, told[:1]), "is healthy since")
	expectVerdict(t, "no second outage", judgeNotices(twice, told[:2]), "of the outage")
	expectVerdict(t, "the second end is not due", judgeNotices(twice[:450], told[:3]), "")
	expectVerdict(t, "it is due", judgeNotices(twice, told[:3]), "is healthy since")
	expectVerdict(t, "one message for both", judgeNotices(twice[:450], told[:1]), "")
}

func TestJudgeJob(t *testing.T) {
	again := func(task string, allowed bool) func(*job) {
		return func(j *job) {
			j.starts = append(j.starts, start{1, task})
			j.mayRepeat = allowed
		}
	}
	for what, c := range map[string]struct {
		change func(*job)
		want   string
	}{
		"a success":           {func(*job) {}, ""},
		"a retry":             {again("b~2", true), ""},
		"a needless retry":    {again("b~2", false), "twice"},
		"a task runs twice":   {again("b", true), "twice"},
		"a wrong result":      {func(j *job) { j.results[1] = "5" }, "has the results"},
		"a missing result":    {func(j *job) { j.results = j.results[:1] }, "although"},
		"a part has not run":  {func(j *job) { j.starts = j.starts[:1] }, "although"},
		"a failure":           {func(j *job) { j.succeeded = false }, "without a reason"},
		"a failure in faults": {func(j *job) { *j = job{parts: 2, want: j.want, mayFail: true} }, ""},
	} {
		j := job{parts: 2, want: []string{"1", "4"}, succeeded: true, starts: []start{{0, "a"}, {1, "b"}}}
		j.results = slices.Clone(j.want)
		c.change(&j)
		expectVerdict(t, what, judgeJob(j), c.want)
	}
}
