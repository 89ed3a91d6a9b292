package repository

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	"mezzo/replog/state"
)

// testCluster is a cluster with one master.
type testCluster struct {
	Masters
	agents    []Agent
	upgrading bool
	release   uint64 // the version of its only essential variable
}

func (m *testCluster) Agents() ([]Agent, error) { return m.agents, nil }
func (m *testCluster) Count() int               { return 1 }
func (m *testCluster) IsCurrent() bool          { return !m.upgrading }

func (m *testCluster) Essentials() (contents, names []state.Variable) {
	return []state.Variable{state.Restore("release", m.release, nil)}, nil
}

var (
	besideMaster = Agent{Store: volumes.Store{Agent: "id-1", Host: "h1"}, BesideLeader: true, BesideMaster: true}
	elsewhere    = Agent{Store: volumes.Store{Agent: "id-2", Host: "h2"}}
)

func TestWhoGetsBackupsByDefault(t *testing.T) {
	one, two := []Agent{besideMaster}, []Agent{besideMaster, elsewhere}
	for name, c := range map[string]struct {
		stored   string // the settings, as each release has saved them
		cluster  testCluster
		isLocal  bool
		begins   bool
		warnings string
	}{
		"two machines":            {`{}`, testCluster{agents: two}, false, true, "key"},
		"an exported key":         {`{"keys":[{"text":"k","kept":"2026-01-01T00:00:00Z"}]}`, testCluster{agents: two}, false, true, ""},
		"during the upgrade":      {`{}`, testCluster{agents: two, upgrading: true}, false, false, "key"},
		"turned off":              {`{"schedule":{"keep":8}}`, testCluster{agents: two}, false, false, "key"},
		"one machine":             {`{}`, testCluster{agents: one}, false, false, "key one_machine"},
		"one machine, turned off": {`{"schedule":{"keep":8}}`, testCluster{agents: one}, false, false, "key"},
		"one machine, a bucket":   {`{"current":"s3://b"}`, testCluster{agents: one}, false, true, "key"},
		"mezzo local":             {`{}`, testCluster{agents: one}, true, false, ""},
		"mezzo local, a bucket":   {`{"current":"s3://b"}`, testCluster{agents: one}, true, true, "key"},
		"an admin's schedule":     {`{"schedule":{"every_seconds":60}}`, testCluster{agents: one, upgrading: true}, false, true, "key"},
	} {
		s, all, w := &Server{deps: Deps{Masters: &c.cluster, IsLocal: c.isLocal}}, &settings{}, &watch{}
		if err := json.Unmarshal([]byte(c.stored), all); err != nil {
			t.Fatal(err)
		}
		s.look(w, all, noon)
		var kinds []string
		for _, warning := range all.status(noon, w.situation).Warnings {
			kinds = append(kinds, warning.Kind)
		}
		if begins := all.untilBackup(noon, w) <= 0; begins != c.begins || strings.Join(kinds, " ") != c.warnings {
			t.Errorf("%s: a backup begins: %t, with the warnings %q; want %t, %q", name, begins, kinds, c.begins, c.warnings)
		}
	}
}

// TestEarlyBackups checks that a change soon brings a backup, and that such backups neither displace nor delay the regular ones.
func TestEarlyBackups(t *testing.T) {
	m := &testCluster{agents: []Agent{elsewhere}}
	s, all, w := &Server{deps: Deps{Masters: m}}, &settings{}, &watch{}
	all.ensureKey(false /* forMove */)
	take := func(name string, now time.Time, bytes int64) {
		all.Backups = append(all.Backups, backup{
			Name: name, Store: elsewhere.Store, Taken: now, Bytes: bytes, Key: api.Fingerprint(all.Keys[0].Text),
			Early: all.isEarly(now), Digest: s.digest(all),
		})
	}
	expect := func(now time.Time, wait time.Duration, expired string) {
		t.Helper()
		s.look(w, all, now)
		var names string
		for _, b := range all.expired() {
			names += b.Name
		}
		if got := all.untilBackup(now, w); got != wait || names != expired {
			t.Errorf("the next backup waits %v, and %q have expired; want %v, %q", got, names, wait, expired)
		}
	}
	take("a", noon, 1)
	expect(noon, 6*time.Hour, "")
	m.release++
	expect(noon, 10*time.Second, "")
	take("b", at(1), 600<<20)
	expect(at(1), 5*time.Hour, "")
	m.release++
	expect(at(1), 610*time.Second, "")
	take("c", at(2), 1)
	expect(at(2), 4*time.Hour, "b")
	take("d", at(6), 1)
	expect(at(6), 6*time.Hour, "bc")

	m.agents = []Agent{{Store: volumes.Store{Agent: "id-3", Host: "h3"}}}
	expect(at(6), time.Minute, "bc")
	m.release++ // as a recovery of the lost machine does
	expect(at(6), 10*time.Second, "bc")

	if err := change(all, api.Change{Backups: &api.Schedule{EverySeconds: 3600}}); err != nil {
		t.Fatal(err)
	}
	expect(at(6), 0, "bc")
}

// TestLostAgentNeedsAttention checks that the only other machine may restart, but not stay away.
func TestLostAgentNeedsAttention(t *testing.T) {
	s, w := &Server{deps: Deps{Masters: &testCluster{agents: []Agent{besideMaster}}}}, &watch{}
	all := &settings{Backups: []backup{{Store: elsewhere.Store, Taken: noon, Bytes: 1}}}
	for i, now := range []time.Time{noon, noon.Add(patience)} {
		s.look(w, all, now)
		if got := all.backupWarnings(now, *s.seen.Load()); len(got) != i {
			t.Errorf("at %v, the warnings are %v; want %d", now, got, i)
		}
	}
}

func TestLastBackupElsewhereStays(t *testing.T) {
	all := settings{Schedule: api.Schedule{EverySeconds: 60, Keep: 1}, Backups: []backup{
		{Name: "a", Bytes: 1}, {Name: "b", Bytes: 1}, {Name: "c", Bytes: 1, Exposed: true}, {Name: "d", Bytes: 1, Exposed: true},
	}}
	if got := all.expired(); len(got) != 2 || got[0].Name != "a" || got[1].Name != "c" {
		t.Errorf("%v have expired, want a and c", got)
	}
}
