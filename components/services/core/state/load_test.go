package state

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"mezzo/api/reasons"
	api "mezzo/api/services"
)

// TestOnlyRecordsAreStored checks the types whose JSON would otherwise get each new field.
func TestOnlyRecordsAreStored(t *testing.T) {
	for _, typ := range []reflect.Type{reflect.TypeFor[Task](), reflect.TypeFor[Project]()} {
		for f := range typ.Fields() {
			if f.IsExported() && !f.Anonymous && f.Tag == "" {
				t.Errorf(`%s.%s needs the tag json:"-"`, typ.Name(), f.Name)
			}
		}
	}
}

// TestStoredPhases checks each combination of flags that 0.1.0 stores, in both directions.
func TestStoredPhases(t *testing.T) {
	for _, c := range []struct {
		outcome api.Outcome
		flags   string
		phase   Phase
		trigger Trigger
	}{
		{"", "", NoRollout, Deploy},
		{api.InProgress, "", Waiting, Deploy},
		{api.InProgress, "scales resumes", Resuming, Scale},
		{api.GaveUp, "replaces", DependencyFailed, Deploy},
		{api.GaveUp, "resumes", ResumeFailed, Deploy},
		{api.InProgress, "released returns cramped", Progressing, Revert},
		{api.Succeeded, "released", Succeeded, Deploy},
		{api.GaveUp, "released", Failed, Deploy},
		{api.GaveUp, "released paused", Paused, Deploy},
		{api.InProgress, "released back", RollingBack, Deploy},
		{api.RolledBack, "released back", RolledBack, Deploy},
		{api.GaveUp, "released back", RollbackFailed, Deploy},
		{api.GaveUp, "released back paused", RollbackPaused, Deploy},
	} {
		stored := fmt.Sprintf(`{"id":3,"version":2,"policy":{},"outcome":%q,"started":%[2]q,"progress":%[2]q`, c.outcome, "2027-01-01T00:00:00Z")
		for flag := range strings.FieldsSeq(c.flags) {
			stored += fmt.Sprintf(",%q:true", flag)
		}
		var r Rollout
		if err := json.Unmarshal([]byte(stored+"}"), &r); err != nil || r.Phase != c.phase || r.Trigger != c.trigger {
			t.Errorf("%s} has the phase %d and the trigger %d, want %d and %d: %v", stored, r.Phase, r.Trigger, c.phase, c.trigger, err)
		}
		if got := string(Encode(&r)); got != stored+"}" {
			t.Errorf("%s} is saved as %s", stored, got)
		}
		// 0.1.0 keeps "resumes" after the release, where it has no effect.
		if err := json.Unmarshal([]byte(stored+`,"resumes":true}`), &r); err != nil || c.phase.Released() && r.Phase != c.phase {
			t.Errorf("with resumes, %s} has the phase %d: %v", stored, r.Phase, err)
		}
	}
}

// TestLoadOldRecords checks that the facts which 0.1.0 has only in names and sentences get their fields.
func TestLoadOldRecords(t *testing.T) {
	records := map[string][]byte{
		"volume/p/web":  []byte(`{"name":"p/web"}`),
		"volume/p_data": []byte(`{"name":"p_data"}`),
		"slot/p/big/1":  []byte(`{"id":1,"tasks":[{"id":"t","version":1,"not_listening":"it listens only on port 81"}]}`),
	}
	for name, fields := range map[string]string{
		"p/big":      `"frozen":"set aside: too long"`,
		"p/restored": `"frozen":"the backup lacks it"`,
		"/running":   `"one_off":{}`,
		"/killed":    `"one_off":{"killed":"it was killed before it started"}`,
		"/deserted":  `"one_off":{"killed":"its client has been away for 1m0s"}`,
	} {
		records["service/"+name] = []byte(`{"current":1,` + fields + `}`)
		records["version/"+name+"/1"] = []byte(`{"number":1,"spec":{}}`)
	}
	st := New(Config{}, func(*Service) Controller { return nil })
	if err := st.Load(records); err != nil {
		t.Fatal(err)
	}
	killer := func(job string) Killer { return st.Service("", job).OneOff.KilledBy }
	got := []any{
		st.Volumes["p/web"].Kind, st.Volumes["p_data"].Kind, st.Tasks["t"].PortReason,
		st.Service("p", "big").Quarantine, st.Service("p", "restored").Quarantine, killer("running"), killer("killed"), killer("deserted"),
	}
	if want := []any{HostPaths, Named, reasons.ListensElsewhere, "too long", "", Killer(""), ByUser, ByScheduler}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStoredFactsCountBeforeTexts(t *testing.T) {
	x := newTeam(t)
	x.oneOff("j").Edit().OneOff = &OneOffRecord{Killed: "a sentence of a later release", KilledBy: ByUser}
	x.EnsureVolume("v", "p").Edit().Kind = HostPaths
	x = x.reload()
	x.expect("killed by", x.Service("", "j").OneOff.KilledBy, ByUser)
	x.expect("kind", x.Volumes["v"].Kind, HostPaths)
}

// TestFreezeKeepsQuarantine checks that the review after a restore, which repeats the reason of a frozen service, keeps its cause.
func TestFreezeKeepsQuarantine(t *testing.T) {
	s := New(Config{}, nil).NewService("p", "big")
	s.Frozen, s.Quarantine = "set aside: too long", "too long"
	s.Freeze(s.Frozen)
	if !s.IsQuarantined() {
		t.Error("the same reason has ended the quarantine")
	}
	s.Freeze("the backup lacks it")
	if s.IsQuarantined() {
		t.Error("the service shows its quarantine instead of the new reason")
	}
}
