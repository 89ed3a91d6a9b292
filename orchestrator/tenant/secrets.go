package tenant

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"

	"mezzo/api/errs"
	"mezzo/api/mesos/secrets"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/registrylogin"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/taskinfo"
)

// A submission's secret values go into the masters' vault, under names that depend on the values (spec.Project.Seal).
// The tenant records each name before it stores the secret, and removes the secret when no kept version names it.

// secretRecord says that the tenant has stored a secret, or was about to.
type secretRecord struct {
	// Plain is true if the masters have no vault. Value then is the secret itself.
	Plain bool   `json:"plain,omitempty"`
	Value []byte `json:"value,omitempty"`
}

// storedSecret returns the record of a secret, and whether the tenant has stored it.
func (t *tenant) storedSecret(name string) (r secretRecord, ok bool) {
	v, ok := t.records.saved[t.records.secret+name]
	return r, ok && json.Unmarshal(v.Value(), &r) == nil
}

// secretForTask returns how a task gets a secret of its service, or a variable from unsealEnv.
func (t *tenant) secretForTask(s spec.Secret) *v1.Secret {
	if s.Name == "" {
		return inlineSecret(s.Value)
	}
	if r, _ := t.storedSecret(s.Name); r.Plain {
		if value, err := secrets.Pick(r.Value, s.Key); err == nil { // otherwise the master reports that it is missing
			return inlineSecret(value)
		}
	}
	return taskinfo.Reference(s)
}

func inlineSecret(value []byte) *v1.Secret {
	return &v1.Secret{Type: v1.Secret_VALUE.Enum(), Value: &v1.Secret_Value{Data: append([]byte{}, value...)}}
}

// addLogins gives each task that names no login for its image the team's login for that registry, if there is one. known has the
// results of earlier look-ups, by the name of the secret.
//
// Errors: errs.Unavailable; errs.Exhausted.
func (t *tenant) addLogins(tasks []*v1.TaskInfo, known map[string]bool) error {
	for _, task := range tasks {
		registry := registrylogin.OfImage(task.GetContainer().GetDocker().GetImage())
		if registry == "" || task.GetContainer().GetMesos() != nil || !t.set.cfg.HasVault {
			continue
		}
		name := registrylogin.SecretName(registry)
		if _, asked := known[name]; !asked {
			_, err := t.set.deps.Master.Secret(t.principal(), name)
			if errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Exhausted) {
				return err
			}
			known[name] = !errors.Is(err, errs.NotFound) // The launch reports a secret that can't be read.
		}
		if known[name] {
			taskinfo.SetLogin(task, taskinfo.Reference(spec.Secret{Name: name}))
		}
	}
	return nil
}

// vaultNames returns the names of the team's secrets in the vault.
//
// Errors: errs.Unavailable.
func (t *tenant) vaultNames(ctx context.Context) (map[string]bool, error) {
	names := map[string]bool{}
	resp, err := t.set.deps.Cluster.Call(ctx, t.self(), &master.Call{Type: master.Call_GET_SECRETS.Enum()})
	if err != nil {
		return nil, fmt.Errorf("list the secrets: %w", err)
	}
	for _, s := range resp.GetGetSecrets().GetSecrets() {
		names[s.GetName()] = true
	}
	return names, nil
}

// storeSecrets stores the values of a submission. If the submission then fails, the next
// sweep removes them. A value from before the masters had a vault stays in its record until the vault has it.
//
// Errors: errNotSaved; those of PUT_SECRET.
func (t *tenant) storeSecrets(ctx context.Context, values map[string][]byte) error {
	var added, moved []effect.Record
	for name, value := range values {
		r := secretRecord{}
		if !t.set.cfg.HasVault {
			r = secretRecord{Plain: true, Value: value}
		}
		switch old, ok := t.storedSecret(name); {
		case old.Plain && !r.Plain:
			moved = append(moved, effect.Record{Key: t.records.secret + name, Value: encode(r)})
		case !ok || old.Plain != r.Plain:
			added = append(added, effect.Record{Key: t.records.secret + name, Value: encode(r)})
		}
	}
	t.sweepIsDue = true
	if err := t.commit(ctx, added); err != nil || len(values) == 0 || !t.set.cfg.HasVault {
		return err
	}
	existing, err := t.vaultNames(ctx)
	if err != nil {
		return err
	}
	for _, name := range sorted.Keys(values) {
		if existing[name] {
			continue
		}
		put := &master.Call_PutSecret{Principal: new(t.principal()), Name: &name, Value: append([]byte{}, values[name]...)}
		if _, err := t.set.deps.Cluster.Call(ctx, t.self(), &master.Call{Type: master.Call_PUT_SECRET.Enum(), PutSecret: put}); err != nil {
			return fmt.Errorf("store the secrets of the project: %w", err)
		}
	}
	return t.commit(ctx, moved)
}

// sweepSecrets removes the secrets that the tenant has stored and no kept version names. One that can't be
// removed now stays for the next sweep.
//
// Errors: errNotSaved.
func (t *tenant) sweepSecrets(ctx context.Context) error {
	if !t.sweepIsDue {
		return nil
	}
	t.sweepIsDue = false
	unused := maps.Clone(t.records.secrets)
	if len(unused) == 0 {
		return nil
	}
	for _, s := range t.core.Specs() {
		for _, name := range s.Task.Secrets() {
			delete(unused, name)
		}
	}
	var removed []effect.Record
	for _, name := range sorted.Keys(unused) {
		if err := t.removeSecret(ctx, name); err == nil || errors.Is(err, errs.NotFound) {
			removed = append(removed, effect.Record{Key: t.records.secret + name})
		}
	}
	t.sweepIsDue = len(removed) < len(unused)
	return t.records.commit(ctx, removed)
}

func (t *tenant) removeSecret(ctx context.Context, name string) error {
	if r, _ := t.storedSecret(name); r.Plain && !t.set.cfg.HasVault { // a move that has failed may have left a copy
		return nil
	}
	// Without Force, the master would ask this tenant, which is waiting for the answer.
	remove := &master.Call_RemoveSecret{Principal: new(t.principal()), Name: &name, Force: new(true)}
	_, err := t.set.deps.Cluster.Call(ctx, t.self(), &master.Call{Type: master.Call_REMOVE_SECRET.Enum(), RemoveSecret: remove})
	return err
}
