package snapshots

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
)

func (w *world) expect(script, want string) {
	w.t.Helper()
	if got := w.play(script); !strings.Contains(got, want) {
		w.t.Fatalf("%s: got\n%s\nwant %q", script, got, want)
	}
}

func TestLimitOfSnapshotsInTeam(t *testing.T) {
	w := newWorld(t)
	w.c.entries = maxTeamSnapshots - 1
	w.expect("snapshot x; pass 5s", "take b/x s1")
	w.expect("snapshot x", "the team has 50000 snapshots, which is the limit")
	w.expect("put b/x more; scan x; pass 5s; state x", "x is pending with 1;")
	// The repository stays, because it has a snapshot that the catalog had no room for.
	w.expect("damage more; remove x s1; pass 1m; list x", "more in b: damaged")
}

func TestLimitOfVolumesInTeam(t *testing.T) {
	w := newWorld(t)
	w.play("suspend; volume y z; protect x")
	for i := range maxCatalogs - 2 {
		w.c.catalogs[strconv.Itoa(i)] = w.c.catalogs["x"]
	}
	for _, c := range []struct {
		verb    api.SnapshotVerb
		volumes string
		want    error
	}{
		{api.Protect, "y z", errs.Exhausted}, {api.Protect, "y", nil}, {api.Protect, "x", nil},
		{api.ScanSnapshots, "z", errs.Exhausted}, {api.TakeSnapshot, "x", nil},
	} {
		if _, err := w.c.Command(api.SnapshotCommand{Verb: c.verb, Volumes: strings.Fields(c.volumes)}); !errors.Is(err, c.want) {
			t.Fatalf("%s %s: got %v, want %v", c.verb, c.volumes, err, c.want)
		}
	}
	w.expect("together x z; snapshot x", "10000 volumes of the team have snapshots")
	w.expect("state z", "z is overdue with 0; 10000 volumes")
	w.expect("state x", "x is pending")
}

func TestLimitOfSnapshotsOfVolume(t *testing.T) {
	w := newWorld(t)
	w.expect("fail verify other; put b/x old*221; scan x; pass 3s; state x", "with 220;")
	w.expect(strings.Repeat("snapshot x; pass 4s; ", maxManual)+"snapshot x", fmt.Sprint("x has ", MaxSnapshots, " snapshots"))
}

func TestCorruptRecords(t *testing.T) {
	for _, record := range []string{
		"default {", "search {", "rule/x {", "book/y {", "step/1 {", `snapshot/x/1 {"store":"b:0","state":1}`,
		`snapshot/y/1 {"store":"b:0"}`, `snapshot/x/1 {"store":"c:0"}`, `step/1 {"step":{"list":{"in":{"volume":"y"}}}}`,
	} {
		key, value, _ := strings.Cut(record, " ")
		records := map[string][]byte{"protect/book/x": []byte(`{"repositories":[{"store":{"host":"b"}}]}`), key: []byte(value)}
		if _, err := New(nil, records, false, time.Time{}); err != nil {
			t.Errorf("%s without the prefix: %v", record, err)
		}
		records[Prefix+key] = []byte(value)
		if _, err := New(nil, records, false, time.Time{}); !errors.Is(err, errs.Corrupt) {
			t.Errorf("%s: got %v", record, err)
		}
	}
}
