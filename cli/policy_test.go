package cli_test

// These tests run the roles, quota, weights, agents and explain commands against a fake master, and
// check their output and the calls that they send. The fake and its helpers are in fake_test.go. In
// the tables, "|" separates arguments. Ages are relative to Unix time 1800000000.
//
// c.wantCalls checks the calls since the previous check, ignoring GET_… calls; without arguments it
// expects none. An entry in c.refuse makes a call fail with 404, or with 409 if it starts with "409 ".

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/api/mesos/v1/master"
)

const (
	roleList = `{"roles":[
 {"name":"*","weight":1,"frameworks":[],"resources":{},"allocated":{},"offered":{},"reserved":{}},
 {"name":"eng","weight":2.5,
  "quota":{"role":"eng","guarantee":{"cpus":2},"limit":{"cpus":4,"gpus":0,"mem":2048},"consumed":{"cpus":2.125,"mem":512}},
  "share":{"resource":"cpus","used":2.125,"total":8}},
 {"name":"ops","weight":1,"frameworks":[],"quota":{"role":"ops","guarantee":{},"limit":{"mem":0},"consumed":{}}}]}`
	agentList = `{"type":"GET_AGENTS","get_agents":{"agents":[
 {"agent_info":{"hostname":"host1","id":{"value":"m-S0"}},"active":true,"version":"1","pid":"slave(1)@10.0.0.1:5051"},
 {"agent_info":{"hostname":"host2","id":{"value":"m-S1"}},"active":true,"deactivated":true,"version":"1","pid":"slave(1)@10.0.0.2:5051"},
 {"agent_info":{"hostname":"twin","id":{"value":"n-S2"}},"active":true,"version":"1"},
 {"agent_info":{"hostname":"twin","id":{"value":"n-S3"}},"active":true,"version":"1"}]}}`
	frameworkList = `{"type":"GET_FRAMEWORKS","get_frameworks":{"frameworks":[
 {"framework_info":{"user":"","name":"spark","id":{"value":"m-0001"},"roles":["eng","ops"]},"active":true,"connected":true,"recovered":false,
  "offers":[{"id":{"value":"o1"},"framework_id":{"value":"m-0001"},"agent_id":{"value":"m-S0"},"hostname":"host1"}],
  "offered_resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":2}},{"name":"mem","type":"SCALAR","scalar":{"value":1536}},{"name":"ports","type":"RANGES","ranges":{"range":[{"begin":1,"end":9}]}}],
  "oldest_offer_time":{"nanoseconds":1799999940000000000}},
 {"framework_info":{"user":"","name":"mezzo run web","id":{"value":"m-0002"}},"active":true,"connected":true,"recovered":false}],
 "completed_frameworks":[{"framework_info":{"user":"","name":"batch","id":{"value":"m-0009"}},"active":false,"connected":false,"recovered":false}]}}`
)

// policyCluster returns a fake cluster with the roles, agents and frameworks above.
func policyCluster(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t)
	c.setRoles(roleList)
	c.set(master.Call_GET_AGENTS, agentList)
	c.set(master.Call_GET_FRAMEWORKS, frameworkList)
	return c
}

// TestRoles checks the table and JSON output of `mezzo roles`.
func TestRoles(t *testing.T) {
	c := policyCluster(t)
	c.set(master.Call_GET_STATE, `{"get_state":{
 "get_agents":{"agents":[{"agent_info":{"hostname":"host9","id":{"value":"m-S9"}},"active":true,"version":"1",
  "total_resources":[{"name":"disk","type":"SCALAR","scalar":{"value":10000},"reservations":[{"type":"STATIC","role":"eng"}]}]}]},
 "get_frameworks":{"frameworks":[{"framework_info":{"user":"","name":"etl","id":{"value":"m-0003"},"roles":["eng"]},
  "active":true,"connected":true,"recovered":false,
  "allocated_resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":2}},{"name":"fpgas","type":"SCALAR","scalar":{"value":1}}]}]}}}`)
	wantOutput(t, c.run("roles"), `
ROLE  WEIGHT  FRAMEWORKS  SHARE       GUARANTEE  LIMIT                   CONSUMED               ALLOCATED       OFFERED             RESERVED
*     1       1           -           -          -                       -                      -               -                   -
eng   2.5     2           26.6% cpus  cpus:2     cpus:4 gpus:0 mem:2GiB  cpus:2.125 mem:512MiB  cpus:2 fpgas:1  cpus:2 mem:1536MiB  disk:10000MiB
ops   1       1           -           -          mem:0                   -                      -               -                   -
`)
	if r := c.run("roles", "-o", "json"); !strings.Contains(r.stdout, `"resource": "cpus"`) {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
}

// TestQuota checks the output, calls and errors of the quota subcommands. The fake master does not
// apply updates, so `quota set` prints the old quota.
func TestQuota(t *testing.T) {
	c := policyCluster(t)
	const engTable = `
ROLE  GUARANTEE  LIMIT                   CONSUMED
eng   cpus:2     cpus:4 gpus:0 mem:2GiB  cpus:2.125 mem:512MiB
`
	wantOutput(t, c.run("roles", "quota", "ls"), engTable+`ops   -          mem:0                   -
`)
	wantOutput(t, c.run("roles", "quota", "get", "eng"), engTable)
	wantOutput(t, c.run("roles", "quota", "get", "ops", "-o", "json"), `
{
  "role": "ops",
  "guarantee": {},
  "limit": {
    "mem": 0
  },
  "consumed": {}
}
`)
	if r := c.run("roles", "quota", "ls", "-o", "json"); !strings.HasPrefix(r.stdout, "[\n") {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
	if r := c.run("roles", "quota"); r.err != nil || !strings.Contains(r.stdout, "mezzo roles quota set eng --limit=") {
		t.Errorf("without a subcommand: %v\n%s", r.err, r.stdout)
	}
	c.wantCalls()

	// Omitting --guarantee or --limit keeps the current value, and passing an empty one removes it.
	wantOutput(t, c.run("roles", "quota", "set", "eng", "--limit=cpus:20; mem:1.5GiB,gpus:0"), engTable)
	c.wantCalls(`type: UPDATE_QUOTA update_quota { force: false quota_configs { role: "eng"
		guarantees { key: "cpus" value { value: 2 } }
		limits { key: "cpus" value { value: 20 } } limits { key: "mem" value { value: 1536 } } limits { key: "gpus" value { value: 0 } } } }`)
	wantOutput(t, c.run("roles", "quota", "set", "eng", "--guarantee=", "--force"), engTable)
	c.wantCalls(`type: UPDATE_QUOTA update_quota { force: true quota_configs { role: "eng"
		limits { key: "cpus" value { value: 4 } } limits { key: "mem" value { value: 2048 } } limits { key: "gpus" value { value: 0 } } } }`)
	wantOutput(t, c.run("roles", "quota", "set", "new", "--guarantee=cpus:1", "--limit="), `
ROLE  GUARANTEE  LIMIT  CONSUMED
new   -          -      -
`)
	c.wantCalls(`type: UPDATE_QUOTA update_quota { force: false quota_configs { role: "new" guarantees { key: "cpus" value { value: 1 } } } }`)

	// rm sends a config without guarantees or limits.
	wantOutput(t, c.run("roles", "quota", "rm", "eng", "ops"), "eng\tREMOVED\nops\tREMOVED\n")
	c.wantCalls(`type: UPDATE_QUOTA update_quota { force: false quota_configs { role: "eng" } quota_configs { role: "ops" } }`)
	if r := c.run("roles", "quota", "rm", "eng", "-o", "json"); !strings.Contains(r.stdout, `"limit": {}`) {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
	c.wantCalls(`type: UPDATE_QUOTA update_quota { force: false quota_configs { role: "eng" } }`)

	c.wantErrors([][2]string{
		{"roles|quota|set|eng", "set --guarantee, --limit or both; see `mezzo roles quota set --help`"},
		{"roles|quota|set|--limit=cpus:1", "missing ROLE: `mezzo roles` lists them"},
		{"roles|quota|set|eng|ops|--limit=cpus:1", `unexpected argument "ops"`},
		{"roles|quota|set|eng|--limit=20", `--limit: "20": want NAME:AMOUNT, as in 'cpus:10;mem:1GiB'`},
		{"roles|quota|set|eng|--limit=cpus:many", `--limit: cpus: "many" is not an amount`},
		{"roles|quota|set|eng|--limit=cpus:1GiB", `--limit: cpus: "1GiB" is not an amount`},
		{"roles|quota|set|eng|--limit=cpus:-1", "--limit: cpus: value -1 is negative"},
		{"roles|quota|set|eng|--guarantee=mem:NaN", "--guarantee: mem: value NaN is not a finite number"},
		{"roles|quota|set|eng|--guarantee=cpus:1;cpus:2", "--guarantee: cpus is specified more than once"},
		{"roles|quota|get|egn", `role "egn": has no quota; did you mean eng? ` + "`mezzo roles quota ls` lists all"},
		{"roles|quota|get|*", "`mezzo roles quota ls` lists all roles with a quota"},
		{"roles|quota|rm|eng|web", `role "web": has no quota`},
		{"roles|quota|rm", "missing ROLE"},
		{"roles|quota|sett", "no command `mezzo roles quota sett`; did you mean `mezzo roles quota set`?"},
		{"roles|quota|x", "no command `mezzo roles quota x`; available commands are get, ls, rm, set: see `mezzo roles quota --help`"},
	})
	c.wantCalls()

	// The error suggests --force after 409 Conflict, but not after other failures.
	c.refuse[master.Call_UPDATE_QUOTA] = "409 9 cpus would be guaranteed in all, the agents have 4"
	c.wantErrors([][2]string{
		{"roles|quota|set|eng|--guarantee=cpus:9", "9 cpus would be guaranteed in all, the agents have 4; to set it anyway, add --force"},
	})
	c.refuse[master.Call_UPDATE_QUOTA] = "no such role"
	if r := c.run("roles", "quota", "set", "a b", "--limit=cpus:1", "--force"); r.code != 1 ||
		r.err.Error() != `set quota of role "a b": no such role` {
		t.Errorf("after 404: got %v, want exit code 1 and no hint about --force", r.err)
	}
}

// TestWeights checks listing and setting weights, including for a role whose name contains "=".
func TestWeights(t *testing.T) {
	c := policyCluster(t)
	c.set(master.Call_GET_WEIGHTS,
		`{"type":"GET_WEIGHTS","get_weights":{"weight_infos":[{"role":"eng","weight":2.5},{"role":"a=b","weight":0.001}]}}`)
	const table = `
ROLE  WEIGHT
a=b   0.001
eng   2.5
`
	wantOutput(t, c.run("roles", "weights", "ls"), table)
	wantOutput(t, c.run("roles", "weights", "set", "eng=2.5", "ops=1", "a=b=0.001"), table+"ops   1\n")
	c.wantCalls(`type: UPDATE_WEIGHTS update_weights {
		weight_infos { role: "eng" weight: 2.5 } weight_infos { role: "ops" weight: 1 } weight_infos { role: "a=b" weight: 0.001 } }`)
	if r := c.run("roles", "weights", "ls", "-o", "json"); !strings.Contains(r.stdout, `"weight": 2.5`) {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
	c.refuse[master.Call_UPDATE_WEIGHTS] = "weight is zero"
	c.wantErrors([][2]string{
		{"roles|weights|set", "missing ROLE=WEIGHT: `mezzo roles weights ls` lists them"},
		{"roles|weights|set|eng", `set weight: "eng": want ROLE=WEIGHT, as in eng=2.5`},
		{"roles|weights|set|eng=much", `set weight: "eng=much": want ROLE=WEIGHT`},
		{"roles|weights|set|eng=0|ops=1", "set weight of eng, ops: weight is zero"},
	})
}

// TestDeactivateAndReactivateAgents checks the calls and errors of `agents deactivate` and `reactivate`. The fake
// master does not apply them, so the printed states are those in agentList.
func TestDeactivateAndReactivateAgents(t *testing.T) {
	c := policyCluster(t)
	wantOutput(t, c.run("agents", "deactivate", "host2", "m-S0"), "m-S1\thost2\tDEACTIVATED\nm-S0\thost1\tACTIVE\n")
	c.wantCalls(`type: DEACTIVATE_AGENT deactivate_agent { agent_id { value: "m-S1" } }`,
		`type: DEACTIVATE_AGENT deactivate_agent { agent_id { value: "m-S0" } }`)
	wantOutput(t, c.run("agents", "reactivate", "host1"), "m-S0\thost1\tACTIVE\n")
	c.wantCalls(`type: REACTIVATE_AGENT reactivate_agent { agent_id { value: "m-S0" } }`)
	if r := c.run("agents", "reactivate", "host1", "-o", "json"); !strings.Contains(r.stdout, `"host": "host1"`) {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
	c.wantCalls(`type: REACTIVATE_AGENT reactivate_agent { agent_id { value: "m-S0" } }`)
	c.wantErrors([][2]string{
		{"agents|deactivate", "missing AGENT: `mezzo agents` lists them"},
		{"agents|deactivate|host1|host4", `agent "host4": no such agent; ` + "`mezzo agents` lists all"},
		{"agents|deactivate|twin", `agent "twin": matches several: n-S2, n-S3`},
		{"agents|deactivate|m-", `agent "m-": matches several: m-S0, m-S1`},
		{"agents|deactivate|", `agent "": no such agent`},
		{"agents|drop", "no command `mezzo agents drop`; available commands are deactivate, reactivate"},
	})
	c.wantCalls() // not even host1 was deactivated: one wrong name prevents all changes
	c.refuse[master.Call_DEACTIVATE_AGENT] = "rejected"
	c.wantErrors([][2]string{
		{"agents|deactivate|host1", "deactivate agent m-S0: rejected"},
	})
}

// TestFrameworksShowsOffers checks that `mezzo frameworks` shows each framework's outstanding offers and their
// age.
func TestFrameworksShowsOffers(t *testing.T) {
	wantOutput(t, policyCluster(t).run("frameworks"), `
NAME           STATE   ROLES    CPUS  MEM  BORROWED  OFFERS  OFFERED             OLDEST  AGE  FRAMEWORK
spark          ACTIVE  eng,ops  0     0B   0         1       cpus:2 mem:1536MiB  60s     -    m-0001
mezzo run web  ACTIVE  *        0     0B   0         0       -                   -       -    m-0002
`)
}

// TestExplain checks how `mezzo frameworks explain` groups, sorts and truncates reasons, that it tolerates an
// unknown kind of reason, and how it resolves its arguments.
func TestExplain(t *testing.T) {
	c := policyCluster(t)
	// reason returns one reason as JSON. example is an agent ID, and more holds extra fields.
	reason := func(why, detail string, agents int, example, more string) string {
		return fmt.Sprintf(`{"why":%q,"detail":%q,"agents":%d,"example":{"value":%q}%s}`, why, detail, agents, example, more)
	}
	c.set(master.Call_EXPLAIN, `{"type":"EXPLAIN","explain":{"framework_id":{"value":"m-0001"},"name":"spark","offers_held":1,
	 "oldest_offer":{"nanoseconds":1799999940000000000},
	 "standings":[{"role":"eng","used":512,"total":2048,"dominant":"mem","before":["ops","web"],
	   "requests":[{"resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":8}},{"name":"mem","type":"SCALAR","scalar":{"value":1024}}]},
	    {"agent_id":{"value":"m-S1"},"resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":1}}]}],
	   "reasons":[`+strings.Join([]string{
		reason("quota limit", `role "eng" has reached its limit of cpus: 2 of 2`, 4, "m-S0", ""),
		reason("offer constraints", "rack is a", 3, "m-S0", ""),
		reason("offer constraints", "rack is b", 2, "m-S1", ""),
		reason("refused", "the framework refused it", 2, "m-S1", `,"until":{"nanoseconds":1800000004400000000}`),
		reason("offer constraints", "rack is c", 1, "m-S1", ""),
		reason("offer constraints", "rack is d", 1, "m-S0", ""),
		reason("offer constraints", "rack is e", 1, "m-S9", ""),
	}, ",")+`]},
	  {"role":"ops","used":0,"total":0,"reasons":[`+reason("nothing left", "all is used or offered", 1, "m-S0", "")+`,`+reason("new kind", "some text", 1, "m-S1", "")+`]}],
	 "holders":[{"framework_id":{"value":"m-0007"},"name":"hog","agents":3,"offers_held":3,"tasks":0,"oldest_offer":{"nanoseconds":1799999000000000000}},
	  {"framework_id":{"value":"m-0001"},"name":"spark","agents":1,"offers_held":0,"tasks":2}]}}`)

	// "offer constraints" comes first because it affects the most agents (8). Only its first three
	// details get their own rows. m-S9 is not in agentList, so it is shown by ID.
	wantOutput(t, c.run("frameworks", "explain", "spark"), `
spark (m-0001) is ACTIVE and holds 1 offer, the oldest for 60s: cpus:2 mem:1536MiB.

Role eng has 512MiB of 2GiB mem (25%), offers included; served before it: ops, web.
It asks for cpus:8 mem:1GiB of any agent.
It asks for cpus:1 of host2.
AGENTS  REASON             DETAIL                                                  FOR EXAMPLE
3       offer constraints  rack is a                                               host1
2       offer constraints  rack is b                                               host2
1       offer constraints  rack is c                                               host2
2       offer constraints  other details, shown by -o json                         host1, m-S9
4       quota limit        role "eng" has reached its limit of cpus: 2 of 2        host1
2       refused            the framework refused it; the first refusal ends in 4s  host2

Role ops has nothing; no role is served before it.
AGENTS  REASON        DETAIL                  FOR EXAMPLE
1       nothing left  all is used or offered  host1
1       new kind      some text               host2

These frameworks use the agents that have nothing left:
NAME            AGENTS  OFFERS  OLDEST  TASKS  FRAMEWORK
hog             3       3       16m     0      m-0007
spark (itself)  1       0       -       2      m-0001

What to do:
  quota limit: `+"an operator can raise it with `mezzo roles quota set ROLE --limit=…`; `mezzo roles quota ls` shows all"+`
  offer constraints: the framework set them itself, and only the framework can change them
  refused: the framework declined an offer of this agent, usually because too little was free; it gets the next offer when the refusal ends
  nothing left: add agents or end tasks; the master's --offer_timeout rescinds offers that a framework does not answer
`)
	c.wantCalls(`type: EXPLAIN explain { framework_id { value: "m-0001" } }`)
	if r := c.run("frameworks", "explain", "m-0001", "--role=ops", "--agent=host2", "-o", "json"); !strings.Contains(r.stdout, `"why": "quota limit"`) {
		t.Errorf("unexpected result with -o json: %v\n%s", r.err, r.stdout)
	}
	c.wantCalls(`type: EXPLAIN explain { framework_id { value: "m-0001" } role: "ops" agent_id { value: "m-S1" } }`)

	c.wantErrors([][2]string{
		{"frameworks|explain", "missing FRAMEWORK: `mezzo frameworks` lists them"},
		{"frameworks|explain|sprak", `framework "sprak": no such framework; did you mean spark? ` + "`mezzo frameworks` lists all"},
		{"frameworks|explain|web", `framework "web": no such framework; did you mean "mezzo run web"?`},
		{"frameworks|explain|nobody", `framework "nobody": no such framework; ` + "`mezzo frameworks` lists them"},
		{"frameworks|explain|m-", `framework "m-": matches several: m-0001, m-0002`},
		{"frameworks|explain|batch", `framework "batch": has ended`},
		{"frameworks|explain|spark|--role=egn", `framework "spark": is not subscribed in role "egn"; did you mean eng? its roles are eng, ops`},
		{"frameworks|explain|spark|--role=web", `framework "spark": is not subscribed in role "web"; its roles are eng, ops`},
		{"frameworks|explain|spark|--agent=host3", `agent "host3": no such agent; did you mean host1?`},
	})
	// Only the master knows whether it has refused these roles.
	c.wantCalls(`type: EXPLAIN explain { framework_id { value: "m-0001" } role: "egn" }`,
		`type: EXPLAIN explain { framework_id { value: "m-0001" } role: "web" }`)
	c.refuse[master.Call_EXPLAIN] = "rejected"
	c.wantErrors([][2]string{{"frameworks|explain|spark", "explain framework m-0001: rejected"}})
}

// TestExplainEmpty checks that, in a cluster without agents, `mezzo frameworks explain` shows how to add one.
func TestExplainEmpty(t *testing.T) {
	c := policyCluster(t)
	c.set(master.Call_EXPLAIN,
		`{"type":"EXPLAIN","explain":{"framework_id":{"value":"m-0002"},"name":"mezzo run web","offers_held":0,"standings":[{"role":"*"}]}}`)
	wantOutput(t, c.run("frameworks", "explain", "m-0002"), `
mezzo run web (m-0002) is ACTIVE and holds no offers.

Role * has nothing; no role is served before it.
It gets nothing: no agent is registered: `+"`sudo mezzo token agent`"+` on a master prints the command that adds one
`)
}

// TestCompletionOfNames checks shell completion of frameworks, agents and roles. MASTER_FLAG stands for the
// --master flag. The last line is cobra's directive: ":4" disables file completion, and ":6" also
// suppresses the trailing space.
func TestCompletionOfNames(t *testing.T) {
	c := policyCluster(t)
	for _, tc := range []struct{ typed, want string }{
		{"frameworks|explain|MASTER_FLAG|", "m-0001\tspark\nm-0002\tmezzo run web\n:4\n"},
		{"frameworks|explain|MASTER_FLAG|m-0001|", ":4\n"},
		{"frameworks|explain|MASTER_FLAG|eng|--role|", "*\neng\nops\n:4\n"},
		{"frameworks|explain|MASTER_FLAG|spark|--agent|", "m-S0\thost1 ACTIVE\nm-S1\thost2 DEACTIVATED\nn-S2\ttwin ACTIVE\nn-S3\ttwin ACTIVE\n:4\n"},
		{"agents|deactivate|MASTER_FLAG|m-S0|", "m-S1\thost2 DEACTIVATED\nn-S2\ttwin ACTIVE\nn-S3\ttwin ACTIVE\n:4\n"},
		{"agents|de", "deactivate\tKeep new tasks away from agents; running tasks continue\n:4\n"},
		{"roles|quota|set|MASTER_FLAG|", "*\neng\nops\n:4\n"},
		{"roles|quota|set|eng|--limit|", ":4\n"},
		{"roles|quota|get|MASTER_FLAG|", "eng\nops\n:4\n"},
		{"roles|quota|rm|MASTER_FLAG|eng|", "ops\n:4\n"},
		{"roles|weights|set|MASTER_FLAG|", "*=\neng=\nops=\n:6\n"},
		{"roles|weights|set|MASTER_FLAG|eng=2|", "*=\nops=\n:6\n"},
	} {
		args := append([]string{"__complete"}, strings.Split(strings.ReplaceAll(tc.typed, "MASTER_FLAG", "--master="+c.addr()), "|")...)
		if r := execute(t, nil, args...); r.stdout != tc.want {
			t.Errorf("completions for %s:\n%swant\n%s", tc.typed, r.stdout, tc.want)
		}
	}
}
