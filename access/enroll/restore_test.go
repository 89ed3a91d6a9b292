package enroll_test

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/access/enroll"
	"mezzo/internal/liveness"
	"mezzo/internal/testenv"
)

// TestRestore checks that an agent reminds a restored master of a later revocation, that it can't invent one, and that it
// then refuses a master that the backup did not even know.
func TestRestore(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	lead := func(m *enroll.Machine) *server {
		log := &fakeLog{changed: make(chan struct{})}
		s := startMaster(t, m, log)
		log.elect(s.addr)
		return s
	}
	founder, err := enroll.Bootstrap(enroll.Config{Dir: t.TempDir(), Log: discardLogger()}, time.Now())
	check(err)
	backedUp, sealKey, err := founder.Authority()
	check(err)
	lost := lead(founder)
	later := joinCluster(t, backedUp.Token(authority.Master, tomorrow), lost.addr)
	var address atomic.Pointer[string]
	address.Store(&lost.addr)
	agent, err := enroll.Open(t.Context(), enroll.Config{
		Dir: t.TempDir(), Masters: func() []string { return []string{*address.Load()} },
		Token: backedUp.Token(authority.Agent, tomorrow).String(),
		Log:   discardLogger(),
	})
	check(err)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { agent.Run(ctx) })
	defer running.Wait()
	defer cancel()
	const stolen, honest = "ssssssssssssssssssssssssss", "hhhhhhhhhhhhhhhhhhhhhhhhhh"
	testenv.Until(t, "the master revokes a machine", func() bool { _, err := lost.Revoke(t.Context(), stolen); return err == nil })
	testenv.Until(t, "the agent knows that", func() bool { return len(agent.Identity().Trust().Receipts) == 1 })
	receipt := agent.Identity().Trust().Receipts[stolen]

	cfg := enroll.Config{Dir: t.TempDir(), Names: []string{"m4"}, Log: discardLogger()}
	_, err = enroll.Found(enroll.Config{Dir: cfg.Dir}, backedUp.Restore(time.Now()), sealKey, time.Now())
	check(err)
	machine, err := enroll.Open(t.Context(), cfg)
	check(err)
	restored := lead(machine)
	address.Store(&restored.addr)
	testenv.Until(t, "the agent refuses the lost masters", func() bool { return agent.Identity().Revoked(later.Identity().Machine) })
	testenv.Until(t, "the restored master has its names", func() bool { return machine.Identity().HasName("m4") })
	if !restored.Authority().Revoked(stolen) || agent.Identity().Revoked(machine.Identity().Machine) {
		t.Errorf("the master has revoked %v, and the agent trusts %+v", restored.Authority().Revocations(), agent.Identity().Trust())
	}

	body, err := json.Marshal(map[string]any{"receipts": map[string][]byte{honest: receipt}})
	check(err)
	client := http.Client{Transport: liveness.Transport(authority.Client(agent.Identity, authority.Master))}
	defer client.CloseIdleConnections()
	resp, err := client.Post("https://"+restored.addr+"/trust", "application/json", bytes.NewReader(body))
	check(err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK || restored.Authority().Revoked(honest) {
		t.Errorf("a receipt for another machine: got %s and the revocations %v", resp.Status, restored.Authority().Revocations())
	}
}
