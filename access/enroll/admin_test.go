package enroll_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/api/errs"
	"mezzo/internal/testenv"
)

// startLeader starts the first master of a cluster with the given members, and elects it.
func startLeader(t *testing.T, members ...enroll.Member) (*server, *fakeLog) {
	t.Helper()
	founder, err := enroll.Bootstrap(enroll.Config{Dir: t.TempDir(), Log: discardLogger()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	log := &fakeLog{changed: make(chan struct{}), members: members}
	leader := startMaster(t, founder, log)
	log.elect(leader.addr)
	testenv.Until(t, "the master leads", func() bool { return leader.Authority().MasterAt(leader.addr) != "" })
	return leader, log
}

// TestRevokeFormerMachines checks that machines can be revoked although they are no longer members.
func TestRevokeFormerMachines(t *testing.T) {
	leader, log := startLeader(t, enroll.Member{Kind: authority.Agent, ID: "scrapped", Name: "host9", Left: true})
	var former [2]*server // masters that have no vote
	for i := range former {
		former[i] = startMaster(t, joinCluster(t, leader.Authority().Token(authority.Master, tomorrow), leader.addr), log)
		testenv.Until(t, "the leader knows the master", func() bool { return leader.Authority().MasterAt(former[i].addr) != "" })
		former[i].stop()
	}
	leader.stop() // its successor has no reports
	leader = startMaster(t, leader.machine, log)
	log.elect(leader.addr)
	testenv.Until(t, "the master leads again", func() bool { return leader.Authority().MasterAt(leader.addr) != "" })

	forgotten := strings.Repeat("a", 26)
	ids := map[string]string{former[0].addr: former[0].machine.Identity().Machine.ID, "host9": "scrapped", forgotten: forgotten}
	for name, id := range ids {
		if _, err := leader.Revoke(t.Context(), name); err != nil || !leader.Authority().Revoked(id) {
			t.Errorf("Revoke(%s) did not revoke %s: %v", name, id, err)
		}
	}
	if _, err := leader.Revoke(t.Context(), "hots9"); !errors.Is(err, errs.NotFound) {
		t.Errorf("revoking a misspelled name: got %v, want errs.NotFound", err)
	}
	err := leader.RemoveMaster(t.Context(), former[1].addr)
	if err != nil || !leader.Authority().Revoked(former[1].machine.Identity().Machine.ID) {
		t.Errorf("RemoveMaster did not revoke the master: %v", err)
	}
	if got := leader.Authority().Masters(); !slices.Equal(got, []string{leader.addr}) {
		t.Errorf("masters that may vote = %v, want only the leader", got)
	}
}

// TestNameInUse checks who may join under the name of a registered agent, and to which machine a token for a
// name is bound.
func TestNameInUse(t *testing.T) {
	leader, _ := startLeader(t,
		enroll.Member{Kind: authority.Agent, ID: "one", Name: "host1", IP: "192.0.2.1", Port: 5051},
		enroll.Member{Kind: authority.Agent, ID: "twin-a", Name: "host2", IP: "192.0.2.2", Port: 5051},
		enroll.Member{Kind: authority.Agent, ID: "twin-b", Name: "host2", IP: "192.0.2.2", Port: 5052},
		enroll.Member{Kind: authority.Agent, ID: "owner", Agent: "S5", Name: "host5", IP: "192.0.2.5", Port: 5051},
		enroll.Member{Kind: authority.Agent, ID: "thief", Agent: "S6", Name: "host6", IP: "192.0.2.5", Port: 5051},
		enroll.Member{Kind: authority.Agent, ID: "gone", Name: "host3", IP: "192.0.2.3", Left: true},
		enroll.Member{Kind: authority.Agent, ID: "away", Name: "host4", IP: "192.0.2.4", Left: true, Away: true})
	join := func(name, from string) string {
		_, csr, err := authority.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		body, _ := json.Marshal(map[string]any{
			"token": leader.Authority().Token(authority.Agent, tomorrow).String(), "request": string(csr), "names": []string{name},
		})
		r, w := httptest.NewRequest(http.MethodPost, "/join", bytes.NewReader(body)), httptest.NewRecorder()
		r.RemoteAddr = from + ":1"
		leader.Join(w, r)
		if w.Code == http.StatusOK {
			return ""
		}
		return w.Body.String()
	}
	for _, name := range []string{"host1", "HOST1."} {
		if got := join(name, "192.0.2.7"); !strings.Contains(got, "run `mezzo admin authority revoke one`") {
			t.Errorf("joining as %s from another host: got %q, want a refusal", name, got)
		}
	}
	if got := join("host4", "192.0.2.7"); !strings.Contains(got, "run `mezzo admin authority revoke away`") {
		t.Errorf("joining under the name of an agent in maintenance: got %q, want a refusal", got)
	}
	if got := join("host1", "192.0.2.1") + join("host3", "192.0.2.7"); got != "" {
		t.Errorf("a second agent of a host, or the name of an agent that is gone, was refused: %s", got)
	}

	for _, row := range []struct{ host, port, agent, want string }{
		{"host1", "", "", "one"}, {"192.0.2.1", "80", "", "one"}, {"host2", "5052", "", "twin-b"},
		{"host2", "", "", ""}, {"host3", "", "", ""}, {"host4", "", "", ""},
		{"192.0.2.5", "5051", "", "owner thief"}, {"192.0.2.5", "5051", "S5", "owner"}, {"192.0.2.5", "5051", "S6", "thief"},
		{"host6", "5051", "S5", ""},
	} {
		got, err := leader.MachinesAt(t.Context(), row.host, row.port, row.agent)
		if strings.Join(got, " ") != row.want || (err != nil) != (row.want == "") {
			t.Errorf("MachinesAt(%q, %q, %q) = %q, %v, want %q", row.host, row.port, row.agent, got, err, row.want)
		}
	}

	for _, name := range []string{"host1", "host4"} {
		if _, err := leader.Revoke(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		if got := join(name, "192.0.2.7"); got != "" {
			t.Errorf("the name of a revoked machine was refused: %s", got)
		}
	}
}

// TestRevocationDuringFailingRenewal checks that an agent learns of a revocation while no master renews its
// certificate.
func TestRevocationDuringFailingRenewal(t *testing.T) {
	leader, _ := startLeader(t)
	var renewals atomic.Int32
	leader.renew.Store(new(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		renewals.Add(1)
		w.WriteHeader(http.StatusInternalServerError)
	})))
	m, err := enroll.Open(t.Context(), enroll.Config{
		Dir: agedIdentityDir(t, leader.Authority(), 70), Masters: func() []string { return []string{leader.addr} }, Log: discardLogger(),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); m.Run(ctx) }()
	defer func() { cancel(); <-done }()
	testenv.Until(t, "a renewal has failed", func() bool { return renewals.Load() > 0 })
	stolen := authority.Machine{Kind: authority.Agent, ID: strings.Repeat("s", 26)}
	if _, err := leader.Revoke(t.Context(), stolen.ID); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the agent knows the revocation", func() bool { return m.Identity().Revoked(stolen) })
}
