package volume

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
)

// TestPlace checks when the volume "db" is created, and that it isn't while it may exist.
func TestPlace(t *testing.T) {
	agent := func(host, more string) string {
		return fmt.Sprintf(`agents { active: true agent_info { hostname: %q port: 1 id { value: %[1]q } } %s } `, host, more)
	}
	db := func(field, role string) string {
		return fmt.Sprintf(`%s_resources { reservations { role: %q } disk { persistence { id: "db" principal: "me" } } } `, field, role)
	}
	mine, unreachable := db("total", "me"), `unreachable_agents { hostname: "a" port: 1 } `
	for _, tc := range []struct {
		name     string
		states   []string // answers to GET_AGENTS, one after another
		down     []*v1.MachineID
		knownNew bool
		want     string
	}{
		{name: "first use", states: []string{agent("a", "")}, want: "create"},
		{name: "found", states: []string{unreachable + agent("b", mine)}, want: "use b"},
		{name: "in use", states: []string{agent("a", mine+db("allocated", "me"))}, want: "wait: volume db on a is in use"},
		{name: "drained", states: []string{agent("a", mine+"deactivated: true")}, want: "wait: volume db is on a"},
		{name: "agent leaves", states: []string{agent("a", mine), agent("b", "")}, knownNew: true, want: "wait: volume db was on a"},
		{name: "failover", states: []string{`recovered_agents { hostname: "a" }`}, want: "wait: volume db may be on a"},
		{name: "unreachable", states: []string{unreachable}, want: "error: volume db was not found, but agent a"},
		{name: "back with a new ID", states: []string{unreachable + agent("a", "")}, want: "create"},
		{name: "known to be new", states: []string{unreachable}, knownNew: true, want: "create"},
		{name: "maintenance", states: []string{""}, down: []*v1.MachineID{{}}, want: "error: volume db was not found, but machine"},
		{name: "created twice", states: []string{agent("a", mine) + agent("b", mine)}, want: "error: volume db exists on both"},
		{name: "forgotten role", states: []string{agent("a", db("total", "web"))}, want: "error: your volume db belongs to another role"},
	} {
		c := Claim{Mounts: []Mount{{Name: "db"}}, Role: "me", Principal: "me", RoleIsDefault: true, KnownNew: tc.knownNew}
		got := ""
		for _, state := range tc.states {
			agents := &master.Response_GetAgents{}
			if err := (prototext.UnmarshalOptions{AllowPartial: true}).Unmarshal([]byte(state), agents); err != nil {
				t.Fatal(err)
			}
			p, err := c.Place(Cluster{Agents: agents, Down: tc.down})
			switch {
			case err != nil:
				got = "error: " + err.Error()
			case p.Wait != "":
				got = "wait: " + p.Wait
			case len(p.Missing) > 0:
				got = "create"
			default:
				got = "use " + p.Agent
			}
		}
		if !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
