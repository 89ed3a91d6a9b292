package tenant

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/api/mesos/secrets"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/seal"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/effect"
	corestate "mezzo/orchestrator/core/state"
	"mezzo/orchestrator/messages"
	"mezzo/replog/state"
)

// shopWithKey returns a tenant that accepts jobs, and its master. key may be nil.
func shopWithKey(t *testing.T, key seal.Key) (*tenant, *vaultMaster) {
	one, m := newShop(t), &vaultMaster{values: map[string]string{}}
	useMaster(one.set, m)
	one.set.deps.SealKey, one.set.cfg.HasVault = key, key != nil
	one.core, _ = core.New(corestate.Config{}, nil)
	one.records = &records{store: agreeableStore{}, header: "header", secret: "secret/", saved: map[string]state.Variable{}}
	return one, m
}

// submitTask submits a job with the task and an image.
func submitTask(t *testing.T, one *tenant, id string, task spec.Task) error {
	task.Image.Name = "x"
	sub := &api.OneOffSubmission{ID: id, Job: spec.OneOff{Name: "j", Task: task}}
	return one.submitOneOff(t.Context(), access.Caller{Principal: "ann", Level: access.Admin}, sub, nil, &problems{})
}

// launchedEnv returns the values that a launch of a job carries as secrets, and whether the launch is refused.
func launchedEnv(one *tenant, job *spec.Service) (values []string, refused bool) {
	a := effect.Accept{Agent: "a", Launches: []effect.Launch{{Task: "j", OneOff: true, Spec: job}}}
	refused = len(one.unsealEnv(&a)) > 0
	tasks, _ := messages.Tasks(a, one.secretForTask)
	for _, task := range tasks {
		for _, s := range secrets.All(task) {
			values = append(values, string(s.GetValue().GetData()))
		}
	}
	return values, refused
}

var jobEnv = []spec.Variable{
	{Name: "API_TOKEN", Value: "canary-1"}, {Name: "EMPTY"}, {Name: "HOST", Value: "{{.Node.Hostname}}", Template: true},
	{Name: "MODE", Value: "canary-2"},
}

func TestJobVariablesAreHidden(t *testing.T) {
	for _, key := range []seal.Key{nil, authority.SealKey{1}} {
		one, m := shopWithKey(t, key)
		for _, id := range []string{"j1", "j2"} {
			if err := submitTask(t, one, id, spec.Task{Env: jobEnv}); err != nil {
				t.Fatal(err)
			}
		}
		jobs := one.core.VersionSpecs()
		if len(jobs) != 1 || len(m.values)+len(one.records.secrets) > 0 {
			t.Fatalf("%d kinds of inputs, and the secrets %v and %v; want one kind, and no secrets", len(jobs), m.values, one.records.secrets)
		}
		if got, _ := launchedEnv(one, jobs[0]); !slices.Equal(got, []string{"canary-1", "canary-2"}) {
			t.Errorf("with the key %v, the launch has the secrets %q", key, got)
		}
		if inClear := bytes.Contains(encode(jobs[0]), []byte("canary")); inClear == (key != nil) {
			t.Errorf("with the key %v, the stored job has clear text: %t", key, inClear)
		}
		if key == nil {
			continue
		}
		if err := submitTask(t, one, "j3", jobs[0].Task); err == nil || !strings.Contains(err.Error(), "sealed_env") {
			t.Errorf("a submission of encrypted values: %v", err)
		}
		one.team = "other"
		if _, refused := launchedEnv(one, jobs[0]); !refused {
			t.Error("another team can decrypt the values")
		}
	}
}

// A master of the previous release may lead again, so the job must be stored in a form that it understands.
func TestJobVariablesDuringUpgrade(t *testing.T) {
	one, m := shopWithKey(t, &authority.SealKey{1})
	one.set.deps.Master = mixedMaster{}
	if err := submitTask(t, one, "j", spec.Task{Env: jobEnv}); err != nil {
		t.Fatal(err)
	}
	job := one.core.VersionSpecs()[0]
	if stored := string(encode(job)); strings.Contains(stored, "canary-1") || !strings.Contains(stored, "canary-2") {
		t.Errorf("the stored job is %s", stored)
	}
	if m.values[job.Task.Secrets()[0]] != `{"API_TOKEN":"canary-1"}` {
		t.Errorf("the vault has %v", m.values)
	}
}

func TestJobVariableTooLargeToHide(t *testing.T) {
	one, _ := shopWithKey(t, nil)
	large := spec.Variable{Name: "A", Value: strings.Repeat("x", secrets.MaxValueBytes+1)}
	if err := submitTask(t, one, "j", spec.Task{Env: []spec.Variable{large}}); err == nil || !strings.Contains(err.Error(), "Use a file") {
		t.Errorf("got %v", err)
	}
}
