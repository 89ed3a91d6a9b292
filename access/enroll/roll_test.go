package enroll

// Goal: a rotation makes a step when all machines have followed, and neither before nor never. Method:
// the leader's list with a simulated clock, and machines that report or don't.

import (
	"slices"
	"testing"
	"time"

	"mezzo/access/authority"
)

// epoch is when the simulated clock starts.
var epoch = time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)

// rotating returns an authority whose rotation began at epoch.
func rotating(t *testing.T, notice time.Duration, skip bool) *authority.Authority {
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

// following is the report of a machine that has followed the authority as far as it is.
func following(t *testing.T, a *authority.Authority) authority.Report {
	t.Helper()
	roots := a.Roots()
	r := authority.Report{Signer: a.Signer(), Newest: roots[len(roots)-1].Fingerprint}
	if a.Behind(r) {
		t.Fatalf("a machine that has followed is behind: %+v", r)
	}
	return r
}

func TestReady(t *testing.T) {
	const interval = 10 * time.Second
	master, agent := authority.Machine{Kind: authority.Master, ID: "m"}, authority.Machine{Kind: authority.Agent, ID: "a"}
	members := []Member{{Kind: authority.Master, Name: "h1:5050"}, {Kind: authority.Agent, ID: "a", Name: "h2"}}
	for name, row := range map[string]struct {
		notice time.Duration
		skip   bool
		led    time.Duration // how long this master leads
		agent  string        // what the agent does
		at     time.Duration // after epoch
		want   bool
	}{
		"all have followed":                    {0, false, time.Hour, "follows", time.Minute, true},
		"a moment after the last step":         {0, false, time.Hour, "follows", time.Second, false},
		"a moment after a failover":            {0, false, time.Second, "follows", time.Minute, false},
		"clients have notice":                  {time.Hour, false, time.Hour, "follows", time.Minute, false},
		"clients had notice":                   {time.Hour, false, time.Hour, "follows", time.Hour, true},
		"one reports and does not follow":      {0, true, time.Hour, "lags", time.Minute, false},
		"one is silent":                        {0, false, time.Hour, "is silent", time.Hour, false},
		"one was never seen":                   {0, false, time.Hour, "", time.Hour, false},
		"one is silent, and is left behind":    {0, true, time.Hour, "is silent", time.Hour, true},
		"one was never seen, and is left, too": {0, true, time.Hour, "", time.Hour, true},
	} {
		a := rotating(t, row.notice, row.skip)
		now := epoch.Add(row.at)
		l := roll{shortest: interval, since: now.Add(-row.led)}
		followed := following(t, a)
		followed.Address = "h1:5050"
		l.put(reported{master, followed, now})
		switch row.agent {
		case "follows":
			l.put(reported{agent, following(t, a), now.Add(-interval)})
		case "lags":
			l.put(reported{agent, authority.Report{Signer: a.Signer(), Newest: a.Signer()}, now})
		case "is silent":
			l.put(reported{agent, authority.Report{Signer: a.Signer(), Newest: a.Signer()}, now.Add(-5 * interval)})
		}
		if got := l.ready(a, members, now); got != row.want {
			t.Errorf("%s: ready %v", name, got)
		}
	}
}

// TestRevokedIsNoObstacle: a rotation does not wait for a machine that was revoked.
func TestRevokedIsNoObstacle(t *testing.T) {
	a, err := rotating(t, 0, false).Revoke("a", epoch)
	if err != nil {
		t.Fatal(err)
	}
	l := roll{shortest: time.Second, since: epoch.Add(-time.Hour)}
	if !l.ready(a, []Member{{Kind: authority.Agent, ID: "a", Name: "h2"}}, epoch.Add(time.Hour)) {
		t.Error("it waits")
	}
}

// TestStates: the list has members that never reported, others that did, and all that were revoked; and
// masters keep their IDs when they are switched off.
func TestStates(t *testing.T) {
	a, err := authority.New(epoch)
	if err != nil {
		t.Fatal(err)
	}
	a = a.Seat(authority.Seat{Address: "h1:5050", ID: "off"}).Seat(authority.Seat{Address: "h2:5050", ID: "old"})
	if a, err = a.Revoke("stolen", epoch); err != nil {
		t.Fatal(err)
	}
	l := roll{shortest: time.Second, since: epoch}
	l.put(reported{authority.Machine{Kind: authority.Master, ID: "old"}, authority.Report{Address: "h2:5050"}, epoch.Add(-time.Second)})
	l.put(reported{authority.Machine{Kind: authority.Master, ID: "new"}, authority.Report{Address: "h2:5050"}, epoch})
	l.put(reported{authority.Machine{Kind: authority.Agent, ID: "joining"}, authority.Report{}, epoch})
	l.put(reported{authority.Machine{Kind: authority.Agent, ID: "left"}, authority.Report{}, epoch.Add(-time.Hour)})
	all := l.states(a, []Member{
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
		if s, err := find(all, name); s.ID != want || (err == nil) != (want != "") {
			t.Errorf("%q is %q, %v", name, s.ID, err)
		}
	}
}

// TestInterval: machines of a large cluster report less often, so that the leader gets 100 reports per
// second at most.
func TestInterval(t *testing.T) {
	l := roll{shortest: 10 * time.Second}
	for _, n := range []int{0, 999, 5000} {
		for i := len(l.seen); i < n; i++ {
			l.put(reported{authority.Machine{Kind: authority.Agent, ID: time.Duration(i).String()}, authority.Report{}, epoch})
		}
		if got, want := l.interval(), max(10*time.Second, time.Duration(n)*time.Second/100); got != want {
			t.Errorf("%d machines report every %v, want %v", n, got, want)
		}
	}
}

// TestFindByID: a stolen agent can't avoid its revocation by using another machine's ID as its name.
func TestFindByID(t *testing.T) {
	all := []MachineState{{Machine: authority.Machine{ID: "one"}, Name: "two"}, {Machine: authority.Machine{ID: "two"}, Name: "one"}}
	if got, err := find(all, "two"); err != nil || got.ID != "two" {
		t.Errorf("found %+v, %v", got, err)
	}
}
