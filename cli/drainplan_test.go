package cli_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/api/mesos/v1/master"
	"mezzo/cli"
)

// TestDrainPlan checks that `mezzo drain` shows the plan, and that a script needs --yes only for an outage.
func TestDrainPlan(t *testing.T) {
	c := drainCluster(t)
	c.drainPlan = `{"outages": 1, "hidden": 3, "hidden_down": 2, "tasks": [
	  {"team": "ann", "project": "shop", "service": "db", "name": "shop/db.1", "host": "host1", "outcome": "down", "detail": "no room"},
	  {"team": "ann", "project": "shop", "service": "web", "name": "shop/web.2", "host": "host1", "outcome": "moves", "to": "host2"}],
	 "volumes": [{"team": "ann", "name": "shop_data", "host": "host1", "bytes": 1048576},
	  {"team": "ann", "name": "shop_files", "host": "host1", "stored": true}]}`
	const shown = `TASK        TEAM  FROM   TO     OUTCOME                   DETAIL
shop/db.1   ann   host1  -      WILL BE DOWN              no room
shop/web.2  ann   host1  host2  moves with zero downtime  -
Tasks that you may not see: 3, of which 2 will be down or end.
Volume shop_data of team ann (1MiB) stays on host1.
The snapshots of volume shop_files of team ann stay on host1. No restore can use them while it is off.
`
	wantOutput(t, c.run("drain", "host1", "--dry-run"), shown)
	if r := c.run("drain", "host1", "--dry-run", "-o", "json"); r.err != nil || !strings.Contains(r.stdout, `"outcome": "down"`) {
		t.Errorf("with -o json: %v\n%s", r.err, r.stdout)
	}
	r := c.run("drain", "host1")
	const refusal = "1 service would be down or lose its quorum, so nothing has changed; to drain all the same, add --yes"
	if fmt.Sprint(r.err) != refusal || r.stderr != shown {
		t.Errorf("without --yes: %v\n%s", r.err, r.stderr)
	}
	c.wantCalls()

	const drained = `type: DRAIN_AGENT drain_agent { agent_id { value: "m-S0" } job_deadline { seconds: 3600 } }`
	c.set(master.Call_GET_STATE, drainState("DRAINED"))
	for _, tc := range []struct{ plan, flag string }{
		{c.drainPlan, "--yes"},
		{`{"tasks": [{"name": "spark", "outcome": "ends"}]}`, "--yes=false"},
		{"no JSON", "--yes"},
	} {
		c.drainPlan = tc.plan
		if r := c.run("drain", "host1", tc.flag); r.err != nil || r.stdout != "m-S0\thost1\tDRAINED\n" {
			t.Errorf("%s with the plan %s: %v\n%s", tc.flag, tc.plan, r.err, r.stdout)
		}
		c.wantCalls(drained)
	}
	if r := c.run("drain", "host1"); !strings.HasSuffix(fmt.Sprint(r.err), "to drain without a plan, add --yes") {
		t.Errorf("without a plan: %v", r.err)
	}
	c.drainPlan = `{"unknown_teams": ["ann"]}`
	if r := c.run("drain", "host1"); !strings.Contains(fmt.Sprint(r.err), "team ann is unknown") || !strings.Contains(r.stderr, "incomplete") {
		t.Errorf("with an unknown team: %v\n%s", r.err, r.stderr)
	}
	c.drainPlan = `{"outages": 1, "unknown_teams": ["ann"]}`
	if r := c.run("drain", "host1"); !strings.Contains(fmt.Sprint(r.err), "lose its quorum, and the state of team ann is unknown") {
		t.Errorf("with an outage and an unknown team: %v", r.err)
	}
	c.wantCalls()
}

// TestDrainAsksBeforeItKillsJobs checks what counts as consent, also with a leader that can't let jobs finish.
func TestDrainAsksBeforeItKillsJobs(t *testing.T) {
	c := drainCluster(t)
	c.set(master.Call_GET_STATE, drainState("DRAINED"))
	refused := func(flag string) {
		t.Helper()
		if r := c.run("drain", "host1", flag); !strings.HasPrefix(fmt.Sprint(r.err), "1 job may be killed and can't run again, so nothing") {
			t.Errorf("with %s: %v", flag, r.err)
		}
		c.wantCalls()
	}
	c.drainPlan = `{"jobs_killed": 1, "tasks": [{"name": "train", "outcome": "may_kill"}]}`
	refused("--grace=10m")
	c.run("drain", "host1", "--job-deadline=1m")
	c.run("drain", "host1", "--job-deadline=0")
	c.wantCalls(`type: DRAIN_AGENT drain_agent { agent_id { value: "m-S0" } job_deadline { seconds: 60 } }`,
		`type: DRAIN_AGENT drain_agent { agent_id { value: "m-S0" } }`)

	c.drainPlan = `{"jobs_killed": 1, "jobs_repeated": 1, "tasks": [{"name": "train", "outcome": "may_kill"}],
		"results": [{"team": "ann", "jobs": 1, "latest": ["sweep-1"]}]}`
	if r := c.run("drain", "host1"); r.err != nil || !strings.Contains(r.stderr, "The results of 1 job of team ann (sweep-1) stay.") {
		t.Errorf("with a job that runs again: %v\n%s", r.err, r.stderr)
	}
}

// TestDrainSparesLateJob checks that a job which starts after the plan was shown is not killed without consent.
func TestDrainSparesLateJob(t *testing.T) {
	c := drainCluster(t)
	c.set(master.Call_GET_STATE, drainState("DRAINED"))
	c.drainPlan = `{"tasks": [{"task": "spark-1", "name": "spark", "outcome": "ends"}]}`
	var printed strings.Builder
	stderr := writerFunc(func(p []byte) (int, error) {
		c.drainPlan = `{"jobs_killed": 1, "tasks": [{"task": "train-1", "name": "train", "outcome": "ends", "lost": true}]}`
		return printed.Write(p)
	})
	r := executeWith(t, cli.Deps{Stderr: stderr}, "drain", "host1", "--grace=0s", "--master="+c.addr())
	if r.err != nil || !strings.Contains(printed.String(), "job train has started since the plan") {
		t.Errorf("got %v\n%s", r.err, &printed)
	}
	const call = `type: DRAIN_AGENT drain_agent { agent_id { value: "m-S0" } max_grace_period {} job_deadline { seconds: %d } }`
	c.wantCalls(fmt.Sprintf(call, 3600), fmt.Sprintf(call, 30*24*3600))
}

// TestDrainAwaitsHiddenVolumes checks that `mezzo drain` waits for the moves that its plan does not name.
func TestDrainAwaitsHiddenVolumes(t *testing.T) {
	const plan = `{"hidden_volumes": 3, "hidden_moves": 2}`
	for name, tc := range map[string]struct{ plan, first, then string }{
		"under way":        {plan, `{"hidden_volumes": 2, "leaving": 1, "moving": 1}`, `{"hidden_volumes": 1}`},
		"no target by now": {plan, `{"hidden_volumes": 2}`, `{"hidden_volumes": 1}`},
		"without a plan":   {"no JSON", `{"leaving": 1}`, `{}`},
		"snapshots wait":   {`{"snapshots_staying": 1}`, `{"snapshots_staying": 2}`, `{"snapshots_staying": 1}`},
		"an unknown team":  {`{}`, `{"unknown_teams": ["ann"]}`, `{}`},
	} {
		t.Run(name, withFakeClock(func(t *testing.T) {
			c := drainCluster(t)
			var polls atomic.Int32
			c.drainPlan = tc.plan
			c.drainProgress = func() string { return map[bool]string{true: tc.first, false: tc.then}[polls.Add(1) == 1] }
			r := c.run("drain", "host1", "--yes")
			if r.err != nil || polls.Load() != 2 {
				t.Errorf("the command has ended after %d polls, want 2: %v\n%s", polls.Load(), r.err, r.stderr)
			}
			if tc.plan == plan && !strings.Contains(r.stderr, "Volumes that you may not see: 3, of which 2 will move.") {
				t.Errorf("the plan lacks the volumes:\n%s", r.stderr)
			}
		}))
	}
}

// TestDrainFailsForStrandedSnapshots checks that `mezzo drain` fails if a machine stops answering while snapshots leave.
func TestDrainFailsForStrandedSnapshots(t *testing.T) {
	withFakeClock(func(t *testing.T) {
		c := drainCluster(t)
		var polls atomic.Int32
		c.drainProgress = func() string {
			return map[bool]string{true: `{"snapshots": 1}`, false: `{"snapshots_staying": 1}`}[polls.Add(1) == 1]
		}
		if r := c.run("drain", "host1", "--yes"); !strings.Contains(fmt.Sprint(r.err), "volumes whose snapshots can't move now: 1") {
			t.Errorf("got %v\n%s", r.err, r.stderr)
		}
	})(t)
}

// TestDrainDeadline checks that `mezzo drain` shows the turns, and cancels a drain that waits too long for a replica with data.
func TestDrainDeadline(t *testing.T) {
	withFakeClock(func(t *testing.T) {
		c := drainCluster(t)
		c.drainPlan = `{"tasks": [{"team": "ann", "project": "kv", "name": "kv/c.1", "outcome": "waits", "detail": "kv/b.1 will not be ready"},
			{"team": "ann", "project": "kv", "name": "kv/b.1", "outcome": "down", "turn": 2},
			{"team": "ann", "project": "kv", "name": "kv/a.1", "outcome": "moves_data", "turn": 1}]}`
		c.wantErrors([][2]string{{"drain|host1", "kv/c.1 would block the drain (kv/b.1 will not be ready), so nothing has changed"}})
		c.wantCalls()

		var polls atomic.Int32
		c.drainProgress = func() string {
			return fmt.Sprintf(`{"waits": [{"team": "ann", "project": "kv", "service": "b", "name": "kv/c.1", "awaited": "kv/b.1", "seconds": %d}]}`,
				60*polls.Add(1))
		}
		c.set(master.Call_GET_STATE, drainState("DRAINING"))
		r := c.run("drain", "host1", "--yes")
		if want := "kv/b.1 is not ready after 5m0s, so kv/c.1 keeps running. `mezzo describe kv/b --team ann`"; polls.Load() != 5 ||
			!strings.Contains(fmt.Sprint(r.err), want) {
			t.Errorf("after %d polls: %v, want %q after 5", polls.Load(), r.err, want)
		}
		for _, want := range []string{"stop in turn: kv/a.1, then kv/b.1.", "kv/c.1 keeps running until kv/b.1 is ready"} {
			if !strings.Contains(r.stderr, want) {
				t.Errorf("the output lacks %q:\n%s", want, r.stderr)
			}
		}
		c.wantCalls(`type: DRAIN_AGENT drain_agent { agent_id { value: "m-S0" } job_deadline { seconds: 3600 } }`,
			`type: REACTIVATE_AGENT reactivate_agent { agent_id { value: "m-S0" } cancel_drain: true }`)
	})(t)
}

// TestDrainSaysWhyTaskStillRuns checks that `mezzo drain` says whether it waits for a task to move or to end.
func TestDrainSaysWhyTaskStillRuns(t *testing.T) {
	for outcome, want := range map[string]string{
		"moves": "waiting for task web-1 to move; it runs on host1 until",
		"ends":  "waiting for task web-1 on host1 to end",
	} {
		t.Run(outcome, withFakeClock(func(t *testing.T) {
			c := drainCluster(t)
			c.drainPlan = `{"tasks": [{"task": "web-1", "name": "web", "host": "host1", "outcome": "` + outcome + `"}]}`
			c.set(master.Call_GET_STATE, drainState("DRAINING"))
			stderr := writerFunc(func(p []byte) (int, error) {
				if line := string(p); strings.Contains(line, "waiting for task") {
					if !strings.Contains(line, want) {
						t.Errorf("got %q, want %q", line, want)
					}
					c.set(master.Call_GET_STATE, drainState("DRAINED"))
				}
				return len(p), nil
			})
			if r := executeWith(t, cli.Deps{Stderr: stderr}, "drain", "host1", "--yes", "--master="+c.addr()); r.err != nil {
				t.Error(r.err)
			}
		}))
	}
}
