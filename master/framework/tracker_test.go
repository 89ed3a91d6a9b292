package framework_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/master/framework"
	"mezzo/master/registry"
	"mezzo/master/workload"
)

// describe returns a valid description with the principal "p". An empty id describes a new
// framework.
func describe(id string) framework.Description {
	info := &v1.FrameworkInfo{User: proto.String("u"), Name: proto.String("n"), Principal: proto.String("p")}
	if id != "" {
		info.Id = ids.FrameworkID(id).Proto()
	}
	return framework.Description{Info: info}
}

// newTracker returns a Tracker that rejects the role "secret" and, by default, the user root.
func newTracker(maxRegistered int) *framework.Tracker {
	return framework.NewTracker(framework.Config{
		Accounts:     ledger.NewPools(ledger.Settings{"frameworks": int64(maxRegistered)}),
		MaxCompleted: 2, AllowsRole: func(role string) bool { return role != "secret" },
	})
}

// TestCheckSubscribe checks which SUBSCRIBE calls are accepted, and whether they refer to a new or an
// existing framework.
func TestCheckSubscribe(t *testing.T) {
	work := workload.New(workload.Config{})
	tracker := newTracker(10)
	now := time.Unix(1, 0)
	// Set up three frameworks, each named after its state.
	for _, id := range []string{"registered", "completed"} {
		d := describe(id)
		tracker.Add(framework.New(now, d, work.AddFramework(d.Info)))
	}
	tracker.Complete(now, tracker.Get("completed"))
	recovered := describe("recovered")
	recovered.Info.Principal = nil
	tracker.Recover(framework.New(now, recovered, work.AddFramework(recovered.Info)), now)
	for _, row := range []struct {
		id     string
		change func(*framework.Description)
		want   string // "new", the ID of the existing framework, or part of the error
	}{
		{"", nil, "new"},
		{"registered", nil, "registered"},
		{"completed", nil, "Framework has been removed"},
		{"registered", func(d *framework.Description) { d.Info.Principal = proto.String("other") }, "principal"},
		{"recovered", nil, "recovered"}, // a recovered framework without a principal may adopt one
		{"", func(d *framework.Description) { d.Info.Role = proto.String("secret") }, "--roles"},
		{"", func(d *framework.Description) { d.Info.User = proto.String("root") }, "--root_submissions"},
		{"", func(d *framework.Description) { d.Suppressed = []string{"other"} }, "suppressed role"},
		{"", func(d *framework.Description) { d.Info.FailoverTimeout = proto.Float64(-1) }, "failover_timeout"},
		{"a/b", nil, "framework"}, // an ID must not contain a slash
	} {
		d := describe(row.id)
		if row.change != nil {
			row.change(&d)
		}
		f, err := tracker.CheckSubscribe(d)
		got := "new"
		if f != nil {
			got = string(f.ID)
		}
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, row.want) {
			t.Errorf("CheckSubscribe with ID %q: got %s, want %s", row.id, got, row.want)
		}
	}
}

// TestTracker adds, connects, disconnects and completes frameworks at random, and checks the
// Tracker's invariants after each step. It then checks that a new leader restores the same
// frameworks from the saved records.
func TestTracker(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const maxRegistered = 3
		work := workload.New(workload.Config{})
		tracker := newTracker(maxRegistered)
		now := time.Unix(1, 0)
		lastID := 0
		stored := map[string][]byte{} // the simulated registry
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			now = now.Add(time.Second)
			all := tracker.Sorted()
			if len(all) == 0 || rapid.Bool().Draw(t, "new") {
				// Subscribe a new framework. At the limit, a disconnected one must be evicted first.
				if idle, err := tracker.Removable(describe("")); err != nil {
					continue // at the limit, and no framework can be evicted
				} else if idle != nil {
					tracker.Complete(now, idle)
				}
				lastID++
				d := describe(fmt.Sprint("f", lastID))
				tracker.Add(framework.New(now, d, work.AddFramework(d.Info)))
				tracker.Connect(tracker.Get(ids.FrameworkID(d.Info.GetId().GetValue())), framework.StreamID(fmt.Sprint("s", lastID)))
			} else if f := rapid.SampledFrom(all).Draw(t, "framework"); f.Connected {
				tracker.Disconnect(now, f)
			} else if rapid.Bool().Draw(t, "complete") {
				tracker.Complete(now, f)
			} else {
				lastID++
				tracker.Connect(f, framework.StreamID(fmt.Sprint("s", lastID)))
			}
			if err := tracker.Check(); err != nil || tracker.Len() > maxRegistered {
				t.Fatalf("%d frameworks: %v", tracker.Len(), err)
			}
			for _, c := range tracker.TakeChanges() {
				stored[c.Name] = c.Value
				if len(c.Value) == 0 { // an empty value is a deletion
					delete(stored, c.Name)
				}
			}
		}

		// Fail over. The successor must have the same frameworks, all recovered and disconnected.
		state := registry.NewState()
		for name, value := range stored {
			if err := state.Add(registry.Change{Name: name, Value: value}); err != nil {
				t.Fatal(err)
			}
		}
		successor := newTracker(maxRegistered)
		registered, forgotten, err := successor.Restore(now, state.Frameworks, work.AddFramework)
		if err != nil || len(forgotten) > 0 || len(registered) != tracker.Len() {
			t.Fatalf("the successor has %d frameworks of %d, forgot %d: %v", len(registered), tracker.Len(), len(forgotten), err)
		}
		for _, f := range registered {
			if !f.Recovered || f.Connected {
				t.Fatalf("the successor has %v, want it recovered and disconnected", f)
			}
			if before := tracker.Get(f.ID); before == nil || !proto.Equal(f.Info, before.Info) || !f.Registered.Equal(before.Registered) {
				t.Fatalf("the successor has %v, want %v", f, before)
			}
		}
		for id := range tracker.Completed() {
			if !successor.IsCompleted(id) {
				t.Fatalf("the successor does not know that %s is completed", id)
			}
		}
	})
}

func TestGroupRunsCompeteAsOne(t *testing.T) {
	for _, row := range []struct{ name, label, want string }{
		{"any name", labels.GroupRun, "[principal p mezzo.group_run]"},
		{"Spark", "other", "[principal p]"},
	} {
		d, tracker := describe("f"), newTracker(1)
		d.Info.Name, d.Info.Labels = &row.name, &v1.Labels{Labels: []*v1.Label{{Key: &row.label}}}
		tracker.Add(framework.New(time.Unix(1, 0), d, workload.New(workload.Config{}).AddFramework(d.Info)))
		if got := fmt.Sprint(tracker.Get("f").ForAllocator(true).Groups); got != row.want {
			t.Errorf("%s: got the groups %s, want %s", row.name, got, row.want)
		}
	}
}

// TestRefusedRolesAreCharged checks that an account pays for the description that the master keeps for refused roles, and only while
// the master keeps it.
func TestRefusedRolesAreCharged(t *testing.T) {
	d, tracker := describe("f"), newTracker(1)
	f := framework.New(time.Unix(1, 0), d, workload.New(workload.Config{}).AddFramework(d.Info))
	tracker.Add(f)
	memory := tracker.Accounts().Of(ledger.Memory)
	before := memory.Held("p")

	const size = 10_000
	large := describe("f")
	large.Info.Role, large.Info.WebuiUrl = new("x"), new(strings.Repeat("u", size))
	large.Refused = []framework.Refusal{{Role: "x", Why: strings.Repeat("w", size)}}
	tracker.Describe(f, large)
	if added := memory.Held("p") - before; added < 2*size {
		t.Errorf("the account pays %d bytes for the refused update, want at least %d", added, 2*size)
	}
	tracker.Describe(f, d)
	if after := memory.Held("p"); after != before {
		t.Errorf("the account pays %d bytes after the next update, want %d", after, before)
	}
}
