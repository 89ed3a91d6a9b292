package commands

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// hoarder is a framework that neither accepts nor declines offers, so its outstanding offers show
// how the allocator has divided the cluster.
type hoarder struct{ *schedulertest.Recorder }

// startHoarder subscribes a hoarder until the test ends. name is both its name and its role.
func startHoarder(t *testing.T, c *native.Cluster, name string) *hoarder {
	t.Helper()
	info := schedulertest.Info(name, v1.FrameworkInfo_Capability_MULTI_ROLE)
	info.User, info.Roles = new(""), []string{name}
	client := schedulertest.New(t, c.Master, scheduler.Config{Framework: info})
	h := &hoarder{schedulertest.Record(t, client)}
	testenv.Until(t, name+" is subscribed", func() bool { return client.FrameworkID() != nil })
	return h
}

// agents returns the agent ID of each outstanding offer.
func (h *hoarder) agents() []string {
	var out []string
	for _, o := range h.Offers() {
		out = append(out, o.GetAgentId().GetValue())
	}
	return out
}

// cpus returns the total CPUs in the outstanding offers.
func (h *hoarder) cpus() float64 { return schedulertest.Sum(h.Offers(), "cpus") }

// mustRun runs a mezzo command that must succeed, and returns its stdout.
func mustRun(t *testing.T, c *native.Cluster, args ...string) string {
	t.Helper()
	r := run(t, c, args...)
	if r.code != 0 {
		t.Errorf("mezzo %s: exit code %d\n%s", strings.Join(args, " "), r.code, r.stderr)
	}
	return r.stdout
}

// rowOf returns the first line of table whose first field is name, with its fields separated by
// single spaces. It returns "" if there is no such line.
func rowOf(table, name string) string {
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) > 0 && f[0] == name {
			return strings.Join(f, " ")
		}
	}
	return ""
}

// TestOperatorCommands checks that changes to quota, weights and agents take effect in subsequent
// offers, and that `mezzo frameworks explain` reports why a framework gets no offers. The subtests run in order
// on one cluster of four agents with 4 CPUs each.
func TestOperatorCommands(t *testing.T) {
	testenv.Story(t)
	// Each offer covers a whole agent and never expires, so testShares can count agents by offers.
	c := native.Start(t, "--agents=4", "--offer_sizing=whole", "--offer_timeout=0secs")
	var agents []string // agent IDs
	testenv.Until(t, "all agents are active", func() bool {
		agents = nil
		for line := range strings.Lines(run(t, c, "agents").stdout) {
			// The columns are HOST ADDRESS STATE … AGENT.
			if f := strings.Fields(line); f[2] == "ACTIVE" {
				agents = append(agents, f[len(f)-1])
			}
		}
		return len(agents) == 4
	})
	t.Run("invalid commands", func(t *testing.T) { testInvalidCommands(t, c) })
	t.Run("explain a quota limit", func(t *testing.T) { testExplainQuotaLimit(t, c) })
	t.Run("explain refusals", func(t *testing.T) { testExplainRefusal(t, c) })
	t.Run("weights, deactivated agents, quota", func(t *testing.T) { testShares(t, c, agents) })
}

// testInvalidCommands checks that invalid operator commands fail with a helpful message and leave
// quota and weights unchanged.
func testInvalidCommands(t *testing.T, c *native.Cluster) {
	mustRun(t, c, "roles", "quota", "set", "known", "--guarantee=cpus:2", "--limit=cpus:3", "--force")
	for _, row := range []struct{ command, want string }{
		{"roles quota set a:b/ --limit=cpus:1", `role "a:b/": must not have a leading, trailing or double slash`},
		{"roles quota set -a --limit=cpus:1", "unknown shorthand flag"},
		{"roles quota set a/* --limit=cpus:1", `must not have the component "*"`},
		{"roles quota set known --limit=cpus:1", `role "known" and those below it are guaranteed 2 cpus, above its limit of 1`},
		{"roles quota set known --guarantee=cpus:4", "guaranteed 4 cpus, above its limit of 3"},
		// 19 is these 17 plus the 2 of role "known".
		{"roles quota set default --guarantee=cpus:17", "all guarantees together would be 19 cpus, the agents have 16; to set it anyway, add --force"},
		{"roles quota set big --limit=cpus:-1", "value -1 is negative"},
		{"roles quota set big --limit=cpus:NaN", "not a finite number"},
		{"roles quota get konwn", `did you mean known?`},
		{"roles weights set known=0", "0 is out of range: must be from 0.001"},
		{"roles weights set known=-1", "-1 is out of range: must be from 0.001"},
		{"roles weights set known=NaN", "NaN is out of range: must be from 0.001"},
		{"roles weights set known=1 known=2", `role "known" is named twice`},
		{"roles weights set /a=2", `role "/a": must not have a leading, trailing or double slash`},
		{"frameworks explain nobody", `framework "nobody": no such framework; ` + "`mezzo frameworks` lists them"},
		{"agents deactivate nobody", `agent "nobody": no such agent`},
	} {
		r := run(t, c, strings.Fields(row.command)...)
		if r.code != 1 || !strings.Contains(r.stderr, row.want) {
			t.Errorf("mezzo %s: exit code %d, want 1 and an error containing %q:\n%s", row.command, r.code, row.want, r.stderr)
		}
	}
	// The columns are ROLE GUARANTEE LIMIT CONSUMED.
	if got := mustRun(t, c, "roles", "quota", "ls"); rowOf(got, "known") != "known cpus:2 cpus:3 -" || rowOf(got, "default") != "" {
		t.Errorf("quota is\n%s", got)
	}
	// --force overrides the capacity check. After rm, both tables consist of only their header.
	mustRun(t, c, "roles", "quota", "set", "big", "--guarantee=cpus:17", "--force")
	mustRun(t, c, "roles", "quota", "rm", "known", "big")
	if got := mustRun(t, c, "roles", "quota", "ls"); strings.Count(got, "\n") != 1 {
		t.Errorf("quota is\n%s", got)
	}
	if got := mustRun(t, c, "roles", "weights", "ls"); strings.Count(got, "\n") != 1 {
		t.Errorf("weights are\n%s", got)
	}
}

// groupOfOne returns the --group flag for one task. A group has a framework of its own, which is called "mezzo run NAME".
func groupOfOne(t *testing.T, name string, cpus int) string {
	file := filepath.Join(t.TempDir(), name+".json")
	text := fmt.Sprintf(`{"tasks": [{"command": {"value": "true"},
		"resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": %d}}]}]}`, cpus)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return "--group=" + file
}

// testExplainQuotaLimit checks that `mezzo frameworks explain` names the quota limit that blocks a task, and
// that the task runs once the limit is raised.
func testExplainQuotaLimit(t *testing.T, c *native.Cluster) {
	mustRun(t, c, "team", "add", "eng")
	mustRun(t, c, "roles", "quota", "set", "eng", "--limit=cpus:0;mem:0")
	proc := start(t, c, "run", "--team=eng", "--host-files", groupOfOne(t, "starving", 1))
	var explanation string
	testenv.Until(t, "explain names the quota limit", func() bool {
		explanation = run(t, c, "frameworks", "explain", "mezzo run starving").stdout
		return strings.Contains(explanation, "quota limit")
	})
	for _, want := range []string{
		"is ACTIVE and holds no offers", "Role eng has nothing", "mezzo roles quota set ROLE --limit",
		`role "eng" has reached its limit of cpus: 0 of 0`,
	} {
		if !strings.Contains(explanation, want) {
			t.Errorf("the output of explain lacks %q:\n%s", want, explanation)
		}
	}
	// explain prints one row per reason, starting with the number of agents that it applies to.
	if row := rowOf(explanation, "4"); !strings.HasPrefix(row, "4 quota limit") {
		t.Errorf("not all agents are counted:\n%s", explanation)
	}
	if r := run(t, c, "frameworks", "explain", "mezzo run starvnig"); !strings.Contains(r.stderr, `did you mean "mezzo run starving"?`) {
		t.Errorf("misspelt: %s", r.stderr)
	}

	// Lift the memory limit by omitting it. The framework gets no offers without CPUs, and `mezzo frameworks explain`
	// must still name the CPU limit as the cause.
	mustRun(t, c, "roles", "quota", "set", "eng", "--limit=cpus:0")
	explanation = mustRun(t, c, "frameworks", "explain", "mezzo run starving")
	if !strings.HasPrefix(rowOf(explanation, "4"), `4 quota limit role "eng" has reached its limit of cpus: 0 of 0`) {
		t.Errorf("explain does not name the limit of CPUs:\n%s", explanation)
	}
	mustRun(t, c, "roles", "quota", "set", "eng", "--limit=cpus:2") // the executor needs some too
	if r := wait(t, proc); r.code != 0 {
		t.Errorf("run: exit code %d\n%s", r.code, r.stderr)
	}
	mustRun(t, c, "roles", "quota", "rm", "eng")
}

// testExplainRefusal checks that `mezzo frameworks explain` reports a framework's own refusals. The framework
// declines every offer, because its task needs 64 CPUs.
func testExplainRefusal(t *testing.T, c *native.Cluster) {
	proc := start(t, c, "run", "--host-files", groupOfOne(t, "picky", 64))
	testenv.Until(t, "explain names the declined offer", func() bool {
		text := run(t, c, "frameworks", "explain", "mezzo run picky").stdout
		return strings.Contains(text, "the framework declined an offer of it; the first refusal ends in ")
	})
	var answer struct {
		Standings []struct{ Reasons []struct{ Why string } }
	}
	testenv.Until(t, "the JSON output names the refusal", func() bool {
		r := run(t, c, "frameworks", "explain", "mezzo run picky", "--role=default", "-o", "json")
		return json.Unmarshal([]byte(r.stdout), &answer) == nil && len(answer.Standings) == 1 &&
			slices.ContainsFunc(answer.Standings[0].Reasons, func(r struct{ Why string }) bool { return r.Why == "refused" })
	})
	if err := proc.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	wait(t, proc)
}

// testShares checks how weights, deactivation and quota limits divide the agents between two
// hoarders, and that the CLI shows the result.
func testShares(t *testing.T, c *native.Cluster, agents []string) {
	// Deactivate all agents while the hoarders subscribe, or the first would be offered everything.
	if got := mustRun(t, c, append([]string{"agents", "deactivate"}, agents...)...); strings.Count(got, "\tDEACTIVATED\n") != 4 {
		t.Errorf("deactivate printed\n%s", got)
	}
	left, right := startHoarder(t, c, "left"), startHoarder(t, c, "right")
	if got := mustRun(t, c, "frameworks", "explain", "left"); !strings.Contains(got, "the agent is deactivated") {
		t.Errorf("explain printed\n%s", got)
	}
	if got := mustRun(t, c, "roles", "weights", "set", "left=3"); rowOf(got, "left") != "left 3" {
		t.Errorf("weights are\n%s", got)
	}
	mustRun(t, c, append([]string{"agents", "reactivate"}, agents...)...)
	testenv.Until(t, "left, of weight 3, is offered three agents, and right one", func() bool {
		return len(left.agents()) == 3 && len(right.agents()) == 1
	})

	// The frameworks, roles and explain commands show which framework holds the offers.
	// Each agent has 4 CPUs, 1 GiB of disk and 2 GiB of memory. The columns of frameworks are NAME
	// STATE ROLES CPUS MEM BORROWED OFFERS OFFERED; CPUS and MEM are zero because no task runs.
	if row := rowOf(mustRun(t, c, "frameworks"), "left"); !strings.HasPrefix(row, "left ACTIVE left 0 0B 0 3 cpus:12 disk:3GiB mem:6GiB ") {
		t.Errorf("frameworks: %s", row)
	}
	// The columns of roles start with ROLE WEIGHT FRAMEWORKS SHARE.
	if row := rowOf(mustRun(t, c, "roles"), "left"); !strings.HasPrefix(row, "left 3 1 75% ") ||
		!strings.Contains(row, "cpus:12 disk:3GiB mem:6GiB") {
		t.Errorf("roles: %s", row)
	}
	explanation := mustRun(t, c, "frameworks", "explain", "right")
	if !strings.Contains(explanation, "right (") || !strings.Contains(explanation, "holds 1 offer, the oldest for ") {
		t.Errorf("explain does not say that the framework holds 1 offer:\n%s", explanation)
	}
	for firstField, want := range map[string]string{
		"right": "right (",        // the heading: NAME (ID)
		"4":     "4 nothing left", // none of the 4 agents has free resources
		"left":  "left 3 3 ",      // the other framework holds 3 agents in 3 offers
	} {
		if !strings.HasPrefix(rowOf(explanation, firstField), want) {
			t.Errorf("explain printed no row that starts with %q:\n%s", want, explanation)
		}
	}

	// Deactivating an agent rescinds its offer. After reactivation it is offered again.
	agentID := left.agents()[0]
	mustRun(t, c, "agents", "deactivate", agentID)
	testenv.Until(t, "the agent's offer is rescinded", func() bool { return !slices.Contains(left.agents(), agentID) })
	list := mustRun(t, c, "agents")
	if i := slices.IndexFunc(strings.Split(list, "\n"), func(line string) bool {
		return strings.HasSuffix(line, agentID) && strings.Contains(line, "DEACTIVATED")
	}); i < 0 || strings.Count(list, "DEACTIVATED") != 1 {
		t.Errorf("want only agent %s to be DEACTIVATED:\n%s", agentID, list)
	}
	if got := mustRun(t, c, "agents", "reactivate", agentID); !isAgentState(got, agentID, "ACTIVE") {
		t.Errorf("reactivate printed %q", got)
	}
	testenv.Until(t, "the agent is offered to left again", func() bool { return slices.Contains(left.agents(), agentID) })

	// A limit below the role's current allocation requires --force, and is then enforced.
	if r := run(t, c, "roles", "quota", "set", "left", "--limit=cpus:4"); r.code != 1 ||
		!strings.Contains(r.stderr, `role "left" consumes 12 cpus, above the limit of 4; to set it anyway, add --force`) {
		t.Errorf("a limit too low: %+v", r)
	}
	mustRun(t, c, "roles", "quota", "set", "left", "--limit=cpus:4", "--force")
	testenv.Until(t, "left has 4 CPUs, right the rest", func() bool { return left.cpus() == 4 && right.cpus() == 12 })
	// The columns are ROLE GUARANTEE LIMIT CONSUMED.
	if row := rowOf(mustRun(t, c, "roles", "quota", "get", "left"), "left"); !strings.HasPrefix(row, "left - cpus:4 cpus:4 ") {
		t.Errorf("quota: %s", row)
	}

	// Each of these commands also prints valid JSON.
	for _, args := range []string{"roles", "roles quota ls", "roles quota get left", "roles weights ls", "frameworks explain left", "frameworks", "agents"} {
		if got := mustRun(t, c, append(strings.Fields(args), "-o", "json")...); !json.Valid([]byte(got)) {
			t.Errorf("%s -o json:\n%s", args, got)
		}
	}

	// Shell completion suggests the cluster's roles, frameworks and agents. The hidden command
	// __complete prints one candidate per line, optionally followed by a tab and a description.
	for _, row := range []struct{ command, want string }{
		{"roles quota set", "left\n"}, {"frameworks explain", "\tright\n"}, {"agents deactivate", agentID + "\t"}, {"roles weights set", "left=\n"},
	} {
		verb := strings.Fields(row.command)
		got := mustRun(t, c, slices.Concat([]string{"__complete"}, verb, []string{"--master=" + c.Master, ""})...)
		if !strings.Contains(got, row.want) {
			t.Errorf("completions of %s:\n%s", row.command, got)
		}
	}
	mustRun(t, c, "roles", "quota", "rm", "left")
	mustRun(t, c, "roles", "weights", "set", "left=1") // the default weight
}
