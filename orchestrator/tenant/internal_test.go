package tenant

import (
	"errors"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core/state"
)

// inNetworks returns a service in some networks. "back!" declares back as internal, and "back~" has inherited that.
func inNetworks(words string) *spec.Service {
	s := &spec.Service{Name: "s", Task: spec.Task{Image: spec.Image{Name: "x"}}}
	for word := range strings.FieldsSeq(words) {
		name := strings.TrimRight(word, "!~")
		s.Task.Networks = append(s.Task.Networks, spec.Network{Name: name})
		if strings.HasSuffix(word, "!") {
			s.Task.InternalNetworks = append(s.Task.InternalNetworks, name)
		} else if strings.HasSuffix(word, "~") {
			s.Task.InternalElsewhere = append(s.Task.InternalElsewhere, name)
		}
	}
	return s
}

func TestWhichNetworksAreInternal(t *testing.T) {
	for _, row := range []struct {
		what            string
		own, other      string // the networks of the submitting project's last version, and of another project
		external, plain bool   // the result if the file marks the network as external, and if it does not
	}{
		{"nobody declares it", "back", "back", false, false},
		{"another project declares it", "", "back!", true, true},
		{"the owner has gone", "back~", "", true, false},
		{"the owner has opened it", "back~", "back", false, false},
		{"this project opens it", "back!", "back~", true, false},
	} {
		inUse := []state.Granted{{Project: "own", Spec: inNetworks(row.own)}, {Project: "other", Spec: inNetworks(row.other)}}
		use := networkUses(inUse, "own")["back"]
		if use.isInternal(true) != row.external || use.isInternal(false) != row.plain {
			t.Errorf("%s: got %+v", row.what, use)
		}
	}
}

func TestInternalNetworksOfSubmissions(t *testing.T) {
	one, _ := tenantsWith(nil)
	confined := func(project string, s *spec.Service) (*api.Submission, error) {
		sub := &api.Submission{Project: spec.Project{Name: project, Services: []spec.Service{*s}}}
		sub.Project.SetDefaults()
		var found problems
		one.confineProject(t.Context(), sub, &found)
		return sub, found.err()
	}
	up := func(project, networks string) api.Change {
		t.Helper()
		sub, err := confined(project, inNetworks(networks))
		if err != nil {
			t.Fatal(err)
		}
		plan, err := one.core.Submit(time.Now(), *sub, state.Author{})
		if err != nil {
			t.Fatal(err)
		}
		return plan.Changes[0]
	}

	one.set.deps.Master = mixedMaster{}
	if _, err := confined("a", inNetworks("back!")); !errors.Is(err, errs.Unsupported) {
		t.Errorf("with a machine of the previous release: got %v", err)
	}
	one.set.deps.Master = idleMaster{}
	up("a", "back")
	up("mixed", "back front")
	if c := up("a", "back!"); c.Action != api.Update || len(c.Differences) != 1 {
		t.Errorf("the key has changed: got %+v", c)
	}
	if c := up("mixed", "back front"); c.Action != api.Adjust {
		t.Errorf("a service that keeps its way out: got %+v", c)
	}
	if up("guest", "back"); !one.core.Spec("guest", "s").Task.Confined() {
		t.Error("another project in the network is open")
	}

	var found problems
	job := inNetworks("back")
	if one.confineJob(t.Context(), job, &found); found.err() != nil || !job.Task.Confined() {
		t.Errorf("a job in the network: got %v, %+v", found.err(), job.Task)
	}
	job.Task.Ports = []spec.Port{{Published: 8080, Target: 80}}
	if one.confineJob(t.Context(), job, &found); !errors.Is(found.err(), errs.Invalid) {
		t.Errorf("a job with a port: got %v", found.err())
	}

	up("first", "late")
	if _, err := confined("b", inNetworks("late!")); !errors.Is(err, errs.Conflict) {
		t.Errorf("a network whose guest would stay open: got %v", err)
	}
}
