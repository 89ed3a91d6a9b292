package httpapi

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/core"
	"mezzo/master/workload"
)

// TestFilter checks that each view ACL hides only the matching frameworks, tasks or executors, and
// that filtering does not modify the snapshot. The framework runs as joe; its executor and one of
// its two tasks run as bob.
func TestFilter(t *testing.T) {
	all := []core.FrameworkView{{
		Framework: core.Framework{Info: &v1.FrameworkInfo{User: proto.String("joe")}},
		Tasks:     []*workload.Task{{Info: &v1.Task{User: proto.String("bob")}}, {Info: &v1.Task{}}},
		Executors: []*workload.Executor{{Info: &v1.ExecutorInfo{Command: &v1.CommandInfo{User: proto.String("bob")}}}},
	}}
	type shown struct{ frameworks, tasks, executors int }
	// Each rule hides whatever runs as the listed user from all callers (principals NONE). The task
	// without a user of its own runs as the framework's user.
	for text, want := range map[string]shown{
		`{}`: {1, 2, 1},
		`{"view_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["bob"]}}]}`:      {1, 1, 1},
		`{"view_executors": [{"principals": {"type": "NONE"}, "users": {"values": ["bob"]}}]}`:  {1, 2, 0},
		`{"view_frameworks": [{"principals": {"type": "NONE"}, "users": {"values": ["joe"]}}]}`: {},
	} {
		rules, err := access.ParseRules([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		f := newFilter(access.NewPolicy(rules), access.Caller{Principal: "ann"})
		var got shown
		for _, v := range f.frameworks(all) {
			got = shown{got.frameworks + 1, len(v.Tasks), len(v.Executors)}
		}
		if got != want {
			t.Errorf("%s: %+v, want %+v", text, got, want)
		}
		// If the framework is visible, its one executor is either shown or recorded in f.hidden.
		if got.frameworks == 1 && got.executors+len(f.hiddenExecutors) != 1 {
			t.Errorf("%s: %d executors shown and %d hidden, want 1 in total", text, got.executors, len(f.hiddenExecutors))
		}
	}
	if len(all[0].Tasks) != 2 {
		t.Error("the filter changed the snapshot")
	}
}
