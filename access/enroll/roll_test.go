package enroll

import (
	"slices"
	"testing"
	"time"

	"mezzo/access/authority"
)

// epoch is when the simulated clock starts.
var epoch = time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)

// rotatingAuthority returns an authority whose rotation began at epoch.
func rotatingAuthority(t *testing.T, notice time.Duration, skip bool) *authority.Authority {
	t.Helper()
	a, err := authority.New(epoch)
	if err == nil {
		a, err = a.Rotate(epoch, notice, skip)
	}
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// upToDateReport returns the report of a machine that has caught up with a's current rotation step.
func upToDateReport(t *testing.T, a *authority.Authority) authority.Report {
	t.Helper()
	roots := a.Roots()
	r := authority.Report{Signer: a.Signer(), Newest: roots[len(roots)-1].Fingerprint}
	if a.Behind(r) {
		t.Fatalf("an up-to-date machine counts as behind: %+v", r)
	}
	return r
}

// TestReady checks when the leader may advance a rotation of the root certificate. The cluster
// consists of an up-to-date master and one agent, whose behavior varies by case.
func TestReady(t *testing.T) {
	const interval = 10 * time.Second
	master, agent := authority.Machine{Kind: authority.Master, ID: "m"}, authority.Machine{Kind: authority.Agent, ID: "a"}
	members := []Member{{Kind: authority.Master, Name: "h1:5050"}, {Kind: authority.Agent, ID: "a", Name: "h2"}}
	for name, row := range map[string]struct {
		notice    time.Duration
		skip      bool
		leaderFor time.Duration // how long this master has been the leader
		agent     string        // the agent's behavior; empty if it never reported
		at        time.Duration // time since the rotation began
		want      bool
	}{
		"all up to date":               {0, false, time.Hour, "follows", time.Minute, true},
		"a moment after the last step": {0, false, time.Hour, "follows", time.Second, false},
		"a moment after a failover":    {0, false, time.Second, "follows", time.Minute, false},
		"during the notice period":     {time.Hour, false, time.Hour, "follows", time.Minute, false},
		"after the notice period":      {time.Hour, false, time.Hour, "follows", time.Hour, true},
		"lagging agent is not skipped": {0, true, time.Hour, "lags", time.Minute, false},
		"agent stopped reporting":      {0, false, time.Hour, "is silent", time.Hour, false},
		"agent never reported":         {0, false, time.Hour, "", time.Hour, false},
		"stale agent is skipped":       {0, true, time.Hour, "is silent", time.Hour, true},
		"unseen agent is skipped":      {0, true, time.Hour, "", time.Hour, true},
	} {
		a := rotatingAuthority(t, row.notice, row.skip)
		now := epoch.Add(row.at)
		tracker := reportTracker{minInterval: interval, leaderSince: now.Add(-row.leaderFor)}
		masterReport := upToDateReport(t, a)
		masterReport.Address = "h1:5050"
		tracker.put(machineReport{master, masterReport, now})
		switch row.agent {
		case "follows":
			tracker.put(machineReport{agent, upToDateReport(t, a), now.Add(-interval)})
		case "lags":
			tracker.put(machineReport{agent, authority.Report{Signer: a.Signer(), Newest: a.Signer()}, now})
		case "is silent":
			tracker.put(machineReport{agent, authority.Report{Signer: a.Signer(), Newest: a.Signer()}, now.Add(-5 * interval)})
		}
		if got := tracker.ready(a, members, now); got != row.want {
			t.Errorf("%s: ready = %v, want the opposite", name, got)
		}
	}
}

// TestRevokedIsNoObstacle checks that a rotation does not wait for a revoked machine.
func TestRevokedIsNoObstacle(t *testing.T) {
	a, err := rotatingAuthority(t, 0, false).Revoke("a", epoch)
	if err != nil {
		t.Fatal(err)
	}
	tracker := reportTracker{minInterval: time.Second, leaderSince: epoch.Add(-time.Hour)}
	if !tracker.ready(a, []Member{{Kind: authority.Agent, ID: "a", Name: "h2"}}, epoch.Add(time.Hour)) {
		t.Error("the rotation waits for a revoked agent")
	}
}

// TestStates checks that states lists members that never reported, non-members that reported
// recently, and revoked machines, and that a master keeps its ID while it is down. It then checks
// which names findMachine resolves in that list.
func TestStates(t *testing.T) {
	a, err := authority.New(epoch)
	if err != nil {
		t.Fatal(err)
	}
	a = a.Seat(authority.Seat{Address: "h1:5050", ID: "off"}).Seat(authority.Seat{Address: "h2:5050", ID: "old"})
	if a, err = a.Revoke("stolen", epoch); err != nil {
		t.Fatal(err)
	}
	tracker := reportTracker{minInterval: time.Second, leaderSince: epoch}
	tracker.put(machineReport{authority.Machine{Kind: authority.Master, ID: "old"},
		authority.Report{Address: "h2:5050"}, epoch.Add(-time.Second)})
	tracker.put(machineReport{authority.Machine{Kind: authority.Master, ID: "new"}, authority.Report{Address: "h2:5050"}, epoch})
	tracker.put(machineReport{authority.Machine{Kind: authority.Agent, ID: "joining"}, authority.Report{}, epoch})
	tracker.put(machineReport{authority.Machine{Kind: authority.Agent, ID: "left"}, authority.Report{}, epoch.Add(-time.Hour)})
	all := tracker.states(a, []Member{
		{Kind: authority.Master, Name: "h1:5050"}, {Kind: authority.Master, Name: "h2:5050"},
		{Kind: authority.Agent, ID: "a", Name: "h3"}, {Kind: authority.Agent, ID: "a", Name: "h3"},
	}, epoch)
	var got []string
	for _, s := range all {
		got = append(got, s.ID+"@"+s.Name)
	}
	want := []string{"old@", "off@h1:5050", "new@h2:5050", "joining@", "a@h3", "stolen@"}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	for name, want := range map[string]string{
		"h1:5050": "off", "h2:5050": "new", "h3": "a", "joi": "", "join": "joining", "stolen": "", "": "",
	} {
		if s, err := findMachine(all, name); s.ID != want || (err == nil) != (want != "") {
			t.Errorf("unexpected result: findMachine(%q) = %q, %v", name, s.ID, err)
		}
	}
}

// TestInterval checks that the report interval grows with the cluster, so that the leader receives
// at most 100 reports per second.
func TestInterval(t *testing.T) {
	tracker := reportTracker{minInterval: 10 * time.Second}
	for _, n := range []int{0, 999, 5000} {
		for i := len(tracker.latest); i < n; i++ {
			tracker.put(machineReport{authority.Machine{Kind: authority.Agent, ID: time.Duration(i).String()}, authority.Report{}, epoch})
		}
		if got, want := tracker.interval(), max(10*time.Second, time.Duration(n)*time.Second/100); got != want {
			t.Errorf("%d machines report every %v, want %v", n, got, want)
		}
	}
}

// TestFindByID checks that an exact ID takes precedence over a name, so that a compromised agent
// can't obstruct a revocation by using a machine's ID as its host name.
func TestFindByID(t *testing.T) {
	all := []MachineState{{Machine: authority.Machine{ID: "one"}, Name: "two"}, {Machine: authority.Machine{ID: "two"}, Name: "one"}}
	if got, err := findMachine(all, "two"); err != nil || got.ID != "two" {
		t.Errorf("found %+v, %v", got, err)
	}
}
