package cli_test

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
	"mezzo/cli"
	"mezzo/client"
	"mezzo/gateway/machines"
)

// deadMachine is a fake cluster in which the machine 127.0.0.9 has died with a master and an agent. Nothing listens on port 1.
type deadMachine struct {
	*cluster
	addr string // of the master

	mu      sync.Mutex
	voters  string   // as JSON
	removed []string // the masters that requests have removed
	stored  string   // the volumes with snapshots on the machine, as JSON
	results string   // the results of jobs on it, as the items of a JSON list
}

func newDeadMachine(t *testing.T) *deadMachine {
	c := &deadMachine{cluster: newCluster(t), voters: `"m1:1", "m2:1", "127.0.0.9:1"`}
	c.stored = `{"volumes": [{"team": "eng", "name": "shop_data"}]}`
	c.set(master.Call_GET_AGENTS, `{"type":"GET_AGENTS","get_agents":{
	  "agents":[{"agent_info":{"hostname":"alive","id":{"value":"m-S0"}},"active":true,"version":"1","pid":"slave(1)@AGENT"}],
	  "unreachable_agents":[{"agent_id":{"value":"m-S1"},"hostname":"127.0.0.9","unreachable_time":{"nanoseconds":1799999400000000000}}]}}`)
	c.setCertificate(false)
	mux := http.NewServeMux()
	mux.Handle("/", c.server.Config.Handler)
	mux.HandleFunc("GET /log/status", func(w http.ResponseWriter, _ *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		fmt.Fprintf(w, `[{"addr": "m1:1", "role": "leads", "voters": [%s]}, {"addr": "m2:1", "role": "follows"}]`, c.voters)
	})
	mux.HandleFunc("POST /log/members", func(_ http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.removed = append(c.removed, r.URL.Query().Get("remove"))
		c.voters = `"m1:1", "m2:1"`
	})
	mux.HandleFunc("GET /services", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"projects": [{"team": "eng", "name": "shop", "services": [{"name": "db", "tasks": [
		  {"id": "lost", "agent_id": "m-S1", "state": "TASK_UNREACHABLE", "ended": "2027-01-15T07:50:00Z"},
		  {"id": "earlier", "agent_id": "m-S1", "state": "TASK_FAILED", "ended": "2027-01-15T07:00:00Z"},
		  {"id": "elsewhere", "agent_id": "m-S0", "state": "TASK_RUNNING"}]}]}]}`)
	})
	mux.HandleFunc("GET "+services.VolumesPath, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("stored_on") == "m-S1" {
			_, _ = io.WriteString(w, c.stored)
			return
		}
		_, _ = io.WriteString(w, `{"copies": [{"team": "eng", "name": "old@7", "kind": "deleted", "agent_id": "m-S1", "host": "127.0.0.9"},
		  {"team": "eng", "name": "other@8", "kind": "deleted", "agent_id": "m-S0", "host": "alive"}]}`)
	})
	mux.HandleFunc("GET "+services.DrainProgressPath, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"results": [%s]}`, c.results)
	})
	remover := &machines.Server{Master: viewedMaster{mux, c.cluster, c.guard}, Now: func() time.Time { return time.Unix(now, 0) }}
	mux.HandleFunc("/machines/removal", func(w http.ResponseWriter, r *http.Request) {
		ann := access.Caller{Principal: "ann", Level: cmp.Or(access.Level(r.Header.Get("Level")), access.Admin)}
		c.guard.Serve(w, r.WithContext(guard.ActingAs(r.Context(), ann)), access.Path{Area: access.Write}, remover.ServeHTTP)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	c.addr = server.Listener.Addr().String()
	return c
}

func (c *deadMachine) setCertificate(revoked bool) {
	c.set(master.Call_GET_AUTHORITY, fmt.Sprintf(`{"type":"GET_AUTHORITY","get_authority":{"step":"stable",
	  "machines":[{"id":"c9","kind":"agent","name":"127.0.0.9","revoked":%t}]}}`, revoked))
}

// expect runs `mezzo agents rm`, and checks its output with its error, and the masters that were removed so far.
func (c *deadMachine) expect(d cli.Deps, args, want, wantRemoved string) {
	c.t.Helper()
	r := executeWith(c.t, d, strings.Fields("agents rm --master="+c.addr+" "+args)...)
	c.mu.Lock()
	defer c.mu.Unlock()
	if got := fmt.Sprint(r.stdout, r.err); !strings.Contains(got, want) || strings.Join(c.removed, " ") != wantRemoved {
		c.t.Errorf("agents rm %s: removed %q, want %q; got\n%s\nwant\n%s", args, c.removed, wantRemoved, got, want)
	}
}

// silentKeyboard makes a command believe that it has a terminal.
type silentKeyboard struct{ cli.Keyboard }

// TestRemoveMachine checks that `mezzo agents rm` changes nothing unless all is in order, and that a repeat finishes its work.
func TestRemoveMachine(t *testing.T) {
	c := newDeadMachine(t)
	typing := func(line string) cli.Deps {
		return cli.Deps{Keyboard: silentKeyboard{}, Stdin: strings.NewReader(line)}
	}
	impatient := cli.Deps{LeaderTimeout: time.Millisecond}
	c.expect(impatient, "alive --yes", "alive is not dead: its agent answers", "")
	c.expect(impatient, "m2 --yes", "m2 is not dead: its master answers", "")
	c.expect(cli.Deps{}, "127.0.0.8 --yes", "no such machine; `mezzo agents`", "")
	c.expect(cli.Deps{}, "127.0.0.9 --yes", "has the only copy of some snapshots, such as those of volume shop_data", "")
	c.expect(typing("y\n"), "127.0.0.9 --lose-snapshots", "nothing has changed", "")
	c.expect(cli.Deps{}, "127.0.0.9 --lose-snapshots", `This removes 127.0.0.9 permanently:
  master       127.0.0.9:1, with its vote
  agent        127.0.0.9 (m-S1), unreachable for 10m
  certificate  c9
Lost with it:
  snapshots  of volume shop_data of team eng
  task       shop/db (lost) of eng
nothing has changed; to remove 127.0.0.9, add --yes`, "")
	all := c.voters
	c.voters = `"m1:1", "silent:1", "127.0.0.9:1"`
	c.expect(cli.Deps{}, "127.0.0.9 --yes", "there would be no quorum", "")
	c.voters = all
	c.wantCalls()

	const revoke = `type: REVOKE_MACHINE revoke_machine { machine: "c9" }`
	const markGone = `type: MARK_AGENT_GONE mark_agent_gone { agent_id { value: "m-S1" } }`
	c.set(master.Call_REVOKE_MACHINE, `{"type":"REVOKE_MACHINE","revoke_machine":{"machine":{"id":"c9"}}}`)
	c.refuse[master.Call_MARK_AGENT_GONE] = "409 interrupted"
	c.expect(typing("yes\n"), "127.0.0.9 --lose-snapshots", "repeat the command to finish the removal", "127.0.0.9:1")
	c.wantCalls(revoke, markGone)
	clear(c.refuse)
	c.setCertificate(true)
	c.expect(cli.Deps{}, "127.0.0.9 --yes --lose-snapshots", "127.0.0.9 is removed.\nSome volumes have lost snapshots.", "127.0.0.9:1")
	c.wantCalls(markGone)
}

// TestRemovalNamesDeletedVolumes checks the warning before the masters forget the deleted volumes of a machine.
func TestRemovalNamesDeletedVolumes(t *testing.T) {
	r := executeWith(t, cli.Deps{}, "agents", "rm", "--master="+newDeadMachine(t).addr, "127.0.0.9", "--lose-snapshots")
	if want := "can no longer be undeleted: old@7 of team eng\n"; !strings.Contains(r.stderr, want) {
		t.Errorf("got %v\n%s\nwant %q", r.err, r.stderr, want)
	}
}

// TestRemovedMasterKnewTheAuthority checks the advice without which a thief could still sign tickets and logins, and fetch a new key.
func TestRemovedMasterKnewTheAuthority(t *testing.T) {
	for _, flags := range []string{"", "--output=json"} {
		c := newDeadMachine(t)
		c.set(master.Call_REVOKE_MACHINE, `{"type":"REVOKE_MACHINE","revoke_machine":{"machine":{"id":"c9"}}}`)
		r := executeWith(t, cli.Deps{}, strings.Fields("agents rm 127.0.0.9 --yes --lose-snapshots --master="+c.addr+" "+flags)...)
		const advice = "mezzo admin authority rotate --notice=0s"
		if r.err != nil || !strings.Contains(r.stdout+r.stderr, advice) || flags != "" && strings.Contains(r.stdout, advice) {
			t.Errorf("%q: got %+v", flags, r)
		}
	}
}

// TestLeaderRefusesRemoval checks that the rules hold for a client that never asks for a plan.
func TestLeaderRefusesRemoval(t *testing.T) {
	c := newDeadMachine(t)
	expect := func(level, query string, status int, want string) {
		t.Helper()
		r := client.Request{Method: http.MethodPost, Path: "/machines/removal?machine=" + query, Header: http.Header{"Level": {level}}}
		err := client.Daemon{Addr: c.addr, HTTP: c.server.Client()}.Do(t.Context(), r, nil)
		if client.StatusOf(err) != status || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %d with %q", query, err, status, want)
		}
	}
	expect("operator", "127.0.0.9", http.StatusForbidden, "only an admin may")
	expect("admin", "alive", http.StatusConflict, "its agent answers")
	expect("admin", "m2", http.StatusConflict, "its master answers")
	expect("admin", "", http.StatusBadRequest, "want a machine")
	expect("admin", "h9", http.StatusNotFound, "no such machine")
	expect("admin", "127.0.0.9&if_tag=earlier", http.StatusConflict, "has changed meanwhile")
	expect("admin", "127.0.0.9&keep-master=true", http.StatusBadRequest, "unknown parameter")
	expect("admin", "127.0.0.9&keep_master=yes", http.StatusBadRequest, "true or false")
	c.stored = `{"volumes": [], "unknown_teams": ["eng"]}`
	expect("admin", "127.0.0.9", http.StatusConflict, "may have the only copy of some snapshots")
	c.voters = `"m1:1", "silent:1", "127.0.0.9:1"`
	expect("admin", "127.0.0.9", http.StatusConflict, "no quorum")
	c.voters = `"m1:1", "m2:1", "` + c.addr + `"` // the log does not hear this master, but its port answers
	c.set(master.Call_GET_AGENTS, `{"type":"GET_AGENTS","get_agents":{"recovered_agents":[{"hostname":"h7","id":{"value":"m-S7"}}]}}`)
	expect("admin", c.addr, http.StatusConflict, "its master answers")
	expect("admin", "h7", http.StatusConflict, "until the leader marks it unreachable")
	c.wantCalls()
	if len(c.removed) > 0 {
		t.Errorf("the masters %q were removed", c.removed)
	}
}

// TestRemoveMachineWithResults checks that neither --yes nor a plain request gives up the results of jobs.
func TestRemoveMachineWithResults(t *testing.T) {
	c := newDeadMachine(t)
	c.set(master.Call_REVOKE_MACHINE, `{"type":"REVOKE_MACHINE","revoke_machine":{"machine":{"id":"c9"}}}`)
	c.stored, c.results = "{}", `{"team": "eng", "jobs": 2, "latest": ["sweep-1", "train-2"]}`
	c.expect(cli.Deps{}, "127.0.0.9", "results  of 2 jobs of team eng (sweep-1, train-2)", "")
	c.expect(cli.Deps{}, "127.0.0.9", "add --yes --lose-results", "")
	c.expect(cli.Deps{}, "127.0.0.9 --yes", "To give them up, add --lose-results", "")
	resp, err := http.Post("http://"+c.addr+"/machines/removal?machine=127.0.0.9", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	if resp.Body.Close(); resp.StatusCode != http.StatusConflict {
		t.Errorf("a request without lose_results gets %s", resp.Status)
	}
	c.wantCalls()
	c.expect(cli.Deps{Keyboard: silentKeyboard{}, Stdin: strings.NewReader("yes\n")}, "127.0.0.9", "127.0.0.9 is removed", "127.0.0.9:1")
	c.expect(cli.Deps{}, "127.0.0.9 --yes --lose-results", "127.0.0.9 is removed", "127.0.0.9:1")
}
