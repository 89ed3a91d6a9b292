package sitelog_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/network/proxy/sitelog"
)

func TestLog(t *testing.T) {
	var l sitelog.Log
	var now int64
	add := func(paths string, isError bool) {
		for _, path := range paths {
			now++
			l.Add(sites.LogEntry{Time: time.Unix(now, 0), Visitor: "v", Path: string(path)}, isError)
		}
	}
	want := func(q sites.LogQuery, want string) (next string) {
		t.Helper()
		log, got := l.Read(q), ""
		for _, e := range log.Entries {
			got += strings.Trim(e.Visitor+e.Path+".", "v")
		}
		if got = fmt.Sprint(got, " dropped ", log.Dropped); got != want {
			t.Errorf("%+v: got %q, want %q", q, got, want)
		}
		return log.Next
	}
	l.Configure(6, false)
	add("ab", false)
	add("E", true)
	cursor := want(sites.LogQuery{}, "a.b.E. dropped 0")
	add("cdefghi", false)
	want(sites.LogQuery{}, "E.e.f.g.h.i. dropped 4")
	want(sites.LogQuery{Errors: true}, "E. dropped 0")
	want(sites.LogQuery{Since: time.Unix(now-1, 0)}, "h.i. dropped 0")
	want(sites.LogQuery{Last: 1}, "i. dropped 4")
	want(sites.LogQuery{After: "of another process-9-1"}, "E.e.f.g.h.i. dropped 4")
	cursor = want(sites.LogQuery{After: cursor}, "e.f.g.h.i. dropped 2")
	want(sites.LogQuery{After: cursor}, " dropped 0")

	l.Configure(3, false)
	want(sites.LogQuery{}, "E.g.h.i. dropped 6")
	l.Configure(12, true)
	add("j", false)
	add("F", true)
	want(sites.LogQuery{}, ".. dropped 0")
	l.Configure(12, false)
	add("k\n", false)
	want(sites.LogQuery{After: cursor}, ".k._. dropped 0")
}
