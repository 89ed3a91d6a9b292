package stoporder

import (
	"slices"
	"testing"
	"time"
)

func TestDue(t *testing.T) {
	const limit = 10 * time.Minute
	db := Task{Service: "db", HasData: true, Grace: 3 * time.Minute}
	slowDB := Task{Service: "db", HasData: true, Grace: time.Hour}
	web := Task{Service: "web", DependsOn: []string{"api", "db"}}
	api := Task{Service: "api", DependsOn: []string{"db"}}
	plain := Task{Service: "plain"}
	stopping := func(t Task) Task {
		t.Stopping = true
		return t
	}
	needing := func(t Task, names ...string) Task {
		t.DependsOn = names
		return t
	}
	for name, c := range map[string]struct {
		tasks   []Task
		elapsed time.Duration
		want    []int
	}{
		"all replicas of the last dependent":    {[]Task{db, web, api, web}, 0, []int{1, 3}},
		"a dependent that still stops":          {[]Task{db, api, stopping(web)}, time.Minute, nil},
		"the next after its end":                {[]Task{db, api}, time.Minute, []int{1}},
		"the service between them is elsewhere": {[]Task{db, web}, 0, []int{1}},
		"the grace period still fits":           {[]Task{db, stopping(api)}, 7*time.Minute - 1, nil},
		"the grace period just fits":            {[]Task{db, stopping(api)}, 7 * time.Minute, []int{0}},
		"a long grace period waits for half":    {[]Task{slowDB, stopping(api)}, 5*time.Minute - 1, nil},
		"and no longer":                         {[]Task{slowDB, stopping(api)}, 5 * time.Minute, []int{0}},
		"data waits for a task without a label": {[]Task{db, plain}, 0, []int{1}},
		"but not for one that it needs":         {[]Task{needing(db, "plain"), plain}, 0, []int{0}},
		"nor for one that names others":         {[]Task{db, needing(plain, "cache")}, 0, []int{0, 1}},
		"nor for other data":                    {[]Task{db, db}, 0, []int{0, 1}},
		"a cycle waits for those outside it":    {[]Task{needing(db, "api"), api, web}, 0, []int{2}},
		"two applications, each with its own cache": {
			[]Task{db, plain, {Service: "cache"}, {Service: "app", HasData: true, DependsOn: []string{"db", "plain"}},
				{Service: "wiki", HasData: true, DependsOn: []string{"db", "cache"}}}, 0, []int{3, 4},
		},
		"a cycle then stops together":              {[]Task{needing(db, "api"), api}, 0, []int{0, 1}},
		"tasks without any order all stop at once": {[]Task{plain, plain}, 0, []int{0, 1}},
	} {
		if got := Due(c.tasks, c.elapsed, limit); !slices.Equal(got, c.want) {
			t.Errorf("%s: the due tasks are %v, want %v", name, got, c.want)
		}
	}
}
