package cli_test

import (
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services"
)

// TestVolumeStates checks what `mezzo volumes` shows of snapshots, moves and old copies. The real read API converts the
// scheduler's answer.
func TestVolumeStates(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE"}`)
	c.server.Config.Handler.(*http.ServeMux).HandleFunc("GET /services/volumes", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"volumes": [
		 {"name": "good", "used_bytes": 2048, "protection": {"state": "protected", "last": {"time": "2020-01-01T00:00:00Z", "bytes": 1}}},
		 {"name": "late", "protection": {"state": "overdue", "message": "it is late", "error": "the bucket is full",
		   "last": {"time": "2020-01-01T00:00:00Z", "bytes": 1024}}},
		 {"name": "near", "protection": {"state": "at_risk", "last": {"time": "2020-01-01T00:00:00Z", "same_machine": true}}},
		 {"name": "odd", "pinned": true, "protection": {"state": "of a later release"}},
		 {"name": "plain", "protection": {"state": "off"},
		  "transfer": {"kind": "move", "phase": "copying", "to": "host2", "done_bytes": 1, "total_bytes": 4},
		  "old_copies": [{"name": "plain@7", "host": "host3", "bytes": 3072, "set_aside": "2020-01-01T00:00:00Z", "newer": true}]}]}`)
	})
	r := c.run("volumes")
	for _, want := range []string{
		`good .* 2KiB +\d+\w+ ago `,
		`late .* 1KiB +overdue \(\d+\w+ ago\) .* it is late; last error: the bucket is full`,
		`near .* only on its own machine \(`,
		`odd .* unknown .* pinned: a drain does not move it`,
		`plain .* off .* move to host2: copying \(25%\)`,
		`host3 +plain@7 .* old copy +3KiB .* has NEWER DATA than plain`,
	} {
		if !regexp.MustCompile(want).MatchString(r.stdout) {
			t.Errorf("no row matches %s: %v\n%s", want, r.err, r.stdout)
		}
	}
}

// TestRecoverConfirmsItsPlan checks that the request which starts a recovery names the data that the operator has seen.
func TestRecoverConfirmsItsPlan(t *testing.T) {
	c := newCluster(t)
	var last struct{ Confirmed []string }
	c.server.Config.Handler.(*http.ServeMux).HandleFunc("POST "+services.TransferStartPath, func(w http.ResponseWriter, r *http.Request) {
		if err := json.NewDecoder(r.Body).Decode(&last); err != nil {
			t.Error(err)
		}
		_, _ = io.WriteString(w, `{"transfers": [
		 {"team": "ann", "kind": "recover", "phase": "planned", "volumes": [{"name": "x", "snapshot": "s1"}, {"name": "y"}]},
		 {"team": "bob", "kind": "recover", "phase": "impossible", "volumes": [{"name": "z", "snapshot": "s2"}]}]}`)
	})
	r := c.run("recover", "host1", "--yes", "--detach")
	if want := []string{"ann/x=s1", "ann/y="}; !slices.Equal(last.Confirmed, want) {
		t.Errorf("the request confirms %q, want %q: %v", last.Confirmed, want, r.err)
	}
}

// TestRecoverWaitsForLeader checks that `mezzo recover` waits while the leader still reports an unreachable machine as connected.
// The command must not depend on the text of the leader's refusal.
func TestRecoverWaitsForLeader(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_STATE, strings.Replace(drainState(""), "10.0.0.1:5051", "127.0.0.1:1", 1))
	var requests atomic.Int32
	c.server.Config.Handler.(*http.ServeMux).HandleFunc("POST "+services.TransferStartPath, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			http.Error(w, "host1 is alive", http.StatusConflict)
			return
		}
		_, _ = io.WriteString(w, `{"transfers": [{"kind": "recover", "phase": "planned", "volumes": [{"name": "x"}]}]}`)
	})
	if r := c.run("recover", "host1", "--dry-run"); r.err != nil {
		t.Error(r.err)
	}
}

// TestRemoveOldCopy checks that `mezzo volumes rm` deletes an old copy only on the agent, and for the owner, that the user names.
func TestRemoveOldCopy(t *testing.T) {
	for _, tc := range []struct {
		args []string
		want []string // the commands' volumes and agents
	}{
		{[]string{"x@7"}, []string{"x@7 "}},
		{[]string{"host1", "x@8", "--login=team:ann"}, []string{"x@8 m-S0"}},
		{[]string{"host1", "x@7", "--login=team:ann"}, nil},
		{[]string{"host1", "x@8", "--login=marathon"}, nil},
		{[]string{"nowhere", "x@7"}, nil},
	} {
		c := drainCluster(t)
		mux := c.server.Config.Handler.(*http.ServeMux)
		mux.HandleFunc("GET /services/volumes", func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, `{"volumes": [{"team": "ann", "name": "x", "old_copies": [
			 {"name": "x@7", "host": "host2", "agent_id": "m-S1"}, {"name": "x@8", "host": "host1", "agent_id": "m-S0"}]}]}`)
		})
		var got []string
		mux.HandleFunc("POST "+services.CommandPath, func(w http.ResponseWriter, r *http.Request) {
			var command services.Command
			if err := json.NewDecoder(r.Body).Decode(&command); err != nil {
				t.Error(err)
			}
			got = append(got, command.Volume+" "+command.Agent)
			_, _ = io.WriteString(w, "{}")
		})
		r := c.run(append([]string{"volumes", "rm"}, tc.args...)...)
		if !slices.Equal(got, tc.want) || (r.err == nil) != (tc.want != nil) {
			t.Errorf("%q removes %q, want %q: %v", tc.args, got, tc.want, r.err)
		}
	}
}
