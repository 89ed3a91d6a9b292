package maintenance_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mesos/v1/maintenance"
	"mezzo/master/maintenance"
	"mezzo/master/registry"
)

// machine parses "a1" (a hostname), "/10.0.0.1" (an address) or "a1/10.0.0.1".
func machine(name string) *v1.MachineID {
	id := &v1.MachineID{}
	host, ip, hasIP := strings.Cut(name, "/")
	if host != "" {
		id.Hostname = &host
	}
	if hasIP {
		id.Ip = &ip
	}
	return id
}

func machines(names ...string) (out []*v1.MachineID) {
	for _, name := range names {
		out = append(out, machine(name))
	}
	return out
}

// window returns a valid maintenance window for the machines. Its start time is arbitrary.
func window(names ...string) *api.Window {
	return &api.Window{
		MachineIds:     machines(names...),
		Unavailability: &v1.Unavailability{Start: &v1.TimeInfo{Nanoseconds: proto.Int64(5000)}},
	}
}

// TestReplaceRejectsInvalidSchedules checks that Replace rejects a schedule that is malformed, lists a
// machine twice under any of its names, or omits a machine that is down. The old schedule must
// remain in effect.
func TestReplaceRejectsInvalidSchedules(t *testing.T) {
	// This agent reveals that a1 and 10.0.0.1 are one machine. Hostnames are case-insensitive.
	agents := []maintenance.Agent{{ID: "S1", Host: maintenance.NewHost("A1", "10.0.0.1")}}
	noStart, negative := window("a1"), window("a1")
	noStart.Unavailability.Start = nil
	negative.Unavailability.Duration = &v1.DurationInfo{Nanoseconds: proto.Int64(-1)}
	for want, windows := range map[string][]*api.Window{
		"window 0 has no machines":                                    {window()},
		"window 0 has no start":                                       {noStart},
		"window 0 has the negative duration":                          {negative},
		"neither hostname nor ip":                                     {window("")},
		"not an address":                                              {window("/10.0.0.x")},
		"window 0: machine a1 is in the schedule twice":               {window("a1", "A1")},
		"window 1: machine a1 is in the schedule twice":               {window("a1/10.0.0.1"), window("a1")},
		"window 1: machine ::1 is in the schedule twice":              {window("/0::1"), window("/[::1]")},
		"machines a1 and 10.0.0.1 both refer to the host of agent S1": {window("a9", "a1"), window("/10.0.0.1")},
		"machine a9 is down; stop its maintenance":                    {window("a2")},
	} {
		// The old schedule has a single machine, a9, which is down.
		s := maintenance.NewSchedule()
		if err := s.Replace(&api.Schedule{Windows: []*api.Window{window("a9")}}, agents); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Start(machines("a9")); err != nil {
			t.Fatal(err)
		}
		err := s.Replace(&api.Schedule{Windows: windows}, agents)
		if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
		if left := s.Machines(); len(left) != 1 || !left[0].Down {
			t.Errorf("%s: the refused schedule changed the machines to %v", want, left)
		}
	}
}

// TestLookup checks which schedule entry matches an agent's hostname and address.
func TestLookup(t *testing.T) {
	s := maintenance.NewSchedule()
	if err := s.Replace(&api.Schedule{Windows: []*api.Window{window("a1", "a2/10.0.0.2", "/10.0.0.3", "a4", "/10.0.0.4")}}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Start(machines("/10.0.0.4")); err != nil { // takes the machine down
		t.Fatal(err)
	}
	for _, row := range []struct{ hostname, ip, want string }{
		{"A1", "10.0.0.1", "a1"},
		{"a2", "10.0.0.2", "a2/10.0.0.2"},
		{"a2", "10.0.0.9", ""}, // an entry with both hostname and address must match both
		{"other", "10.0.0.3", "/10.0.0.3"},
		{"a4", "10.0.0.4", "/10.0.0.4"}, // two entries match, and the one that is down wins
	} {
		m := s.Lookup(maintenance.NewHost(row.hostname, row.ip))
		ok := m == nil
		if row.want != "" {
			ok = m != nil && proto.Equal(m.ID, machine(row.want))
		}
		if !ok {
			t.Errorf("Lookup(%s, %s) = %v, want %q", row.hostname, row.ip, m, row.want)
		}
	}
}

// TestRandomSchedules applies random calls to Replace, Start and Stop, and simulated failovers.
// After each step it compares the schedule with a simple model.
func TestRandomSchedules(t *testing.T) {
	all := []string{"a1", "a2", "a3/10.0.0.3", "/10.0.0.4"}
	rapid.Check(t, func(t *rapid.T) {
		s, down := maintenance.NewSchedule(), map[string]bool{} // the model: whether each scheduled machine is down
		stored := []byte(nil)                                   // the schedule's record in the simulated registry
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			chosen := rapid.SliceOfNDistinct(rapid.SampledFrom(all), 0, len(all), rapid.ID).Draw(t, "machines")
			starting := rapid.Bool().Draw(t, "start")
			switch rapid.IntRange(0, 2).Draw(t, "step") {
			case 0: // replace the schedule; the new one must include every machine that is down
				wantOK := len(chosen) > 0
				for name, isDown := range down {
					wantOK = wantOK && (!isDown || slices.Contains(chosen, name))
				}
				if err := s.Replace(&api.Schedule{Windows: []*api.Window{window(chosen...)}}, nil); (err == nil) != wantOK {
					t.Fatalf("replaced %v by %v: %v", down, chosen, err)
				}
				if wantOK {
					maps.DeleteFunc(down, func(name string, _ bool) bool { return !slices.Contains(chosen, name) })
					for _, name := range chosen {
						if _, known := down[name]; !known {
							down[name] = false // a scheduled machine is "draining" until Start takes it down
						}
					}
				}
			case 1: // start maintenance (all chosen machines must be draining) or stop it (all must be down)
				wantOK := len(chosen) > 0
				for _, name := range chosen {
					isDown, scheduled := down[name]
					wantOK = wantOK && scheduled && isDown != starting
				}
				change := s.Stop
				if starting {
					change = s.Start
				}
				if _, err := change(machines(chosen...)); (err == nil) != wantOK {
					t.Fatalf("start=%t of %v in %v: %v", starting, chosen, down, err)
				}
				for _, name := range chosen {
					if !wantOK {
						break
					}
					if starting {
						down[name] = true
					} else {
						delete(down, name) // Stop removes the machine from the schedule
					}
				}
			default: // the next master takes over
				for _, c := range s.TakeChanges() {
					stored = c.Value
				}
				state := registry.NewState()
				if stored != nil {
					if err := state.Add(registry.Change{Name: "registry/maintenance", Value: stored}); err != nil {
						t.Fatal(err)
					}
				}
				s = maintenance.NewSchedule()
				if err := s.Restore(state.Maintenance); err != nil {
					t.Fatal(err)
				}
			}
			if len(s.Machines()) != len(down) {
				t.Fatalf("schedule has %v, want %v", s.Machines(), down)
			}
			for name, isDown := range down {
				id := machine(name)
				if m := s.Lookup(maintenance.NewHost(id.GetHostname(), id.GetIp())); m == nil || m.Down != isDown {
					t.Fatalf("machine %s is %v, want down=%t", name, m, isDown)
				}
			}
		}
	})
}
