package state

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	api "mezzo/api/mezzo/services"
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

// TestStoredPhases checks each combination of flags that a record stores, in both directions.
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
		// "resumes" has no effect after the release.
		if err := json.Unmarshal([]byte(stored+`,"resumes":true}`), &r); err != nil || c.phase.Released() && r.Phase != c.phase {
			t.Errorf("with resumes, %s} has the phase %d: %v", stored, r.Phase, err)
		}
	}
}

// TestOldHold loads the old record of a job on hold, which has itself as its last prerequisite.
func TestOldHold(t *testing.T) {
	x := newTeam(t)
	job := &OneOffRecord{}
	job.Entry.OnHoldBy, job.Entry.After = "ann", []api.Prerequisite{{ID: "first"}, {ID: "j"}}
	x.oneOff("j").Edit().OneOff = job
	if got := x.reload().Service("", "j").OneOff.Entry; got.OnHoldBy != "ann" || !slices.Equal(got.After, []api.Prerequisite{{ID: "first"}}) {
		t.Errorf("got %+v, want the hold and only the prerequisite first", got)
	}
}

// TestFreezeKeepsQuarantine checks that the review after a restore, which repeats the reason of a frozen service, keeps its cause.
func TestFreezeKeepsQuarantine(t *testing.T) {
	s := New(Config{}, nil).NewService("p", "big")
	s.FreezeReason, s.Quarantine = "set aside: too long", "too long"
	s.Freeze(s.FreezeReason)
	if !s.IsQuarantined() {
		t.Error("the same reason has ended the quarantine")
	}
	s.Freeze("the backup lacks it")
	if s.IsQuarantined() {
		t.Error("the service shows its quarantine instead of the new reason")
	}
}
