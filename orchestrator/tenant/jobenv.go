package tenant

import (
	"encoding/json"
	"fmt"
	"slices"

	"mezzo/api/errs"
	"mezzo/api/mesos/secrets"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/secretlike"
	"mezzo/orchestrator/core/effect"
	"mezzo/orchestrator/core/event"
)

// The values of a one-off job's variables are hidden. They are encrypted into the job's own spec, so they last exactly as long as the
// job can start or be retried, and take no place in the vault. A launch carries them as inline secrets, which no API shows.
// See docs/design/security.md#secrets.

// isHidden reports whether v has a value to hide. A template stays public, because the scheduler fills it in.
func isHidden(v spec.Variable) bool { return v.Value != "" && !v.Template }

// sealName binds encrypted variables to their team.
func (t *tenant) sealName() string { return "the variables of a job of team " + t.team }

// sealEnv moves the values of a new job's variables into task.SealedEnv. Masters without a key store them as they are. During an upgrade,
// the values that look secret become secrets of the team instead, which the previous release understands. Call spec.Project.Seal next.
//
// Errors: errs.Invalid.
func (t *tenant) sealEnv(task *spec.Task) (err error) {
	key, seals := t.set.deps.SealKey, t.set.deps.Master.IsCurrent()
	values := map[string]string{}
	for i, v := range task.Env {
		switch {
		case !isHidden(v):
		case len(v.Value) > secrets.MaxValueBytes:
			return fmt.Errorf("env: %.70s has %d bytes; the limit is %d. Use a file: %w", v.Name, len(v.Value), secrets.MaxValueBytes, errs.Invalid)
		case key == nil:
		case seals:
			values[v.Name], task.Env[i].Value = v.Value, ""
		case secretlike.Variable(v.Name, v.Value):
			task.Env[i] = spec.Variable{Name: v.Name, Secret: &spec.Secret{Value: []byte(v.Value)}}
		}
	}
	if len(values) > 0 {
		task.SealedEnv, err = key.Seal(t.sealName(), encode(values))
	}
	return err
}

// unsealEnv gives each launch of a one-off job a copy of its spec, in which the hidden variables are secrets that carry their values.
// It removes the launches whose values it can't decrypt, and returns them.
func (t *tenant) unsealEnv(a *effect.Accept) (refused []event.Refused) {
	launches := make([]effect.Launch, 0, len(a.Launches))
	for _, l := range a.Launches {
		if l.OneOff && len(l.Spec.Task.Env) > 0 {
			env, err := t.unsealed(&l.Spec.Task)
			if err != nil {
				refused = append(refused, event.Refused{Task: l.Task, Reason: errs.Text(err) + "; submit the job again"})
				continue
			}
			l.Spec = new(*l.Spec)
			l.Spec.Task.Env = env
		}
		launches = append(launches, l)
	}
	a.Launches = launches
	return refused
}

// unsealed returns the variables for a launch of a job's task.
//
// Errors: errs.Corrupt.
func (t *tenant) unsealed(task *spec.Task) ([]spec.Variable, error) {
	var values map[string]string
	if len(task.SealedEnv) > 0 {
		if t.set.deps.SealKey == nil {
			return nil, fmt.Errorf("its variables are encrypted, but this master runs without --tls: %w", errs.Corrupt)
		}
		text, err := t.set.deps.SealKey.Open(t.sealName(), task.SealedEnv)
		if err != nil {
			return nil, err
		}
		if json.Unmarshal(text, &values) != nil { // its error could quote a value
			return nil, fmt.Errorf("its variables can't be read: %w", errs.Corrupt)
		}
	}
	env := slices.Clone(task.Env)
	for i, v := range env {
		if value, sealed := values[v.Name]; sealed {
			v.Value = value
		}
		if isHidden(v) && len(v.Value) <= secrets.MaxValueBytes { // a job of the previous release may have a larger value
			env[i] = spec.Variable{Name: v.Name, Secret: &spec.Secret{Value: []byte(v.Value)}}
		}
	}
	return env, nil
}
