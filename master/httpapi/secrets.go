package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/scheduler"
	stored "mezzo/api/registry"
	"mezzo/api/secrets"
	"mezzo/api/teams"
	"mezzo/master/loop"
	"mezzo/master/registry"
	"mezzo/master/vault"
)

// The values of secrets bypass the core, because the core stores tasks and exposes them in the API:
//
//	ACCEPT ─▶ takeSecrets ─▶ tasks without values ─▶ core ─▶ RunTask ─▶ addTo ─▶ agent
//	               └────────────── LaunchValues ──────────────────────────┘
//
// If this master stops leading in between, the values are lost together with the launch.

// launch is one task or task group in an ACCEPT call.
type launch struct {
	key   proto.Message // the launch's key in loop.LaunchValues
	tasks []*v1.TaskInfo
	parts []proto.Message // the messages that may contain secrets: the executor and the tasks
}

// extractLaunches returns all launches in accept, and stores the inline secret values of each in the
// given map. It modifies accept: each value is replaced by a placeholder such as "value 1 of task
// web".
func extractLaunches(accept *scheduler.Call_Accept, values loop.LaunchValues) (all []launch) {
	take := func(key proto.Message, executor *v1.ExecutorInfo, tasks ...*v1.TaskInfo) {
		found := secrets.Values{}
		l := launch{key: key, tasks: tasks, parts: []proto.Message{executor}}
		found.Withhold(executor, "executor "+executor.GetExecutorId().GetValue())
		for _, t := range tasks {
			taskExecutor := t.Executor
			// Hide the executor from Withhold, which would rename its placeholders after this task.
			// They must be the same for all tasks that specify this executor.
			t.Executor = nil
			found.Withhold(t, "task "+t.GetTaskId().GetValue())
			t.Executor = taskExecutor
			l.parts = append(l.parts, t)
		}
		values[key] = found
		all = append(all, l)
	}
	for _, op := range accept.GetOperations() {
		for _, t := range op.GetLaunch().GetTaskInfos() {
			take(t, t.GetExecutor(), t)
		}
		if g := op.GetLaunchGroup(); g.GetTaskGroup() != nil {
			take(g.GetTaskGroup(), g.GetExecutor(), g.GetTaskGroup().GetTasks()...)
		}
	}
	return all
}

// secretStore encrypts secrets into the vault, and reads them for launches.
type secretStore struct {
	loop  func() Loop        // returns the current loop
	guard *guard.Guard       // decides who may do what
	key   *authority.SealKey // nil: secrets cannot be stored
}

// takeSecrets returns the secret values for an ACCEPT call. It moves inline values out of the tasks,
// and reads referenced secrets from the vault. A plain name means a secret of the principal owner.
//
// The map forbidden, which may be nil, holds the parts of the call that the core must reject, each
// with its reason. takeSecrets adds the tasks whose secrets are denied, missing or invalid, and
// returns the map. It returns an error only for temporary failures, which reject the whole call.
func (h *secretStore) takeSecrets(
	r *http.Request, owner string, accept *scheduler.Call_Accept, forbidden map[proto.Message]string,
) (loop.LaunchValues, map[proto.Message]string, error) {
	if accept == nil {
		return nil, forbidden, nil
	}
	values := loop.LaunchValues{}
	caller, policy := guard.Caller(r.Context()), h.guard.Policy()
	cache := map[vault.ID][]byte{}
	for _, l := range extractLaunches(accept, values) {
		err := h.resolveSecrets(r.Context(), policy, caller, owner, l, values[l.key], cache)
		if errors.Is(err, errs.Exhausted) || errors.Is(err, errs.Unavailable) { // the framework can retry the call
			return nil, nil, err
		}
		if err != nil {
			forbidden = l.forbid(forbidden, errs.Text(err))
		}
	}
	return values, forbidden, nil
}

// resolveSecrets reads the secrets that l references, and adds them to the map values, which already
// holds l's inline secrets. It reads none of them unless the caller may use them all. cache holds
// the secrets already read for this call.
func (h *secretStore) resolveSecrets(
	ctx context.Context, policy *access.Policy, caller access.Caller, owner string, l launch, values secrets.Values,
	cache map[vault.ID][]byte,
) error {
	if err := values.Check(); err != nil {
		return err
	}
	if err := l.authorize(policy, caller, owner); err != nil {
		return err
	}
	for _, part := range l.parts {
		for _, s := range secrets.All(part) {
			if s.GetType() != v1.Secret_REFERENCE {
				continue
			}
			value, err := h.secret(guard.Account(ctx), owner, s.GetReference(), cache)
			if err != nil {
				return err
			}
			values[secrets.Key(s)] = value
		}
	}
	return values.Check() // check the size limits again, now with the referenced values
}

// authorize returns an error if l references a secret that the caller may not use.
func (l launch) authorize(policy *access.Policy, caller access.Caller, owner string) error {
	for _, part := range l.parts {
		for _, n := range access.SecretNeeds(owner, part) {
			if d := policy.Decide(caller, n); !d.Allowed {
				return errors.New(d.String())
			}
		}
	}
	return nil
}

// forbid adds the tasks of l to the map, allocating it if it is nil, and returns the map. A task
// that is already in it keeps its reason.
func (l launch) forbid(forbidden map[proto.Message]string, reason string) map[proto.Message]string {
	if forbidden == nil {
		forbidden = map[proto.Message]string{}
	}
	for _, t := range l.tasks {
		if forbidden[t] == "" {
			forbidden[t] = reason
		}
	}
	return forbidden
}

// secret returns the decrypted value of a referenced secret. It does not check permissions. cache
// holds the secrets already read for the same call.
//
// Errors: errs.NotFound and errs.Invalid, with advice for the user; errs.Unavailable if this master
// stops leading.
func (h *secretStore) secret(account, owner string, ref *v1.Secret_Reference, cache map[vault.ID][]byte) ([]byte, error) {
	var id vault.ID
	id.Principal, id.Name = secrets.Split(ref.GetName(), owner) // "PRINCIPAL/NAME", or the owner's "NAME"
	value, ok := cache[id]
	if !ok {
		key, err := h.sealKey()
		if err != nil {
			return nil, err
		}
		var s *stored.Secret
		err = h.loop().WithVault(account, func(v *vault.Vault) ([]registry.Change, error) {
			s = v.Get(id)
			return nil, nil
		})
		switch {
		case err != nil:
			return nil, err
		case s == nil:
			return nil, fmt.Errorf("there is no secret %q of %s; store it with `mezzo secret put`: %w",
				id.Name, teams.Describe(id.Principal), errs.NotFound)
		}
		if value, err = key.Open(sealedName(id), s.GetSealed()); err != nil {
			return nil, err
		}
		cache[id] = value
	}
	part, err := secrets.Pick(value, ref.GetKey()) // a key selects one field of a JSON object; "" selects the whole value
	if err != nil {
		return nil, fmt.Errorf("secret %q: %w", id.Name, err)
	}
	return part, nil
}

// sealedName returns the name that a secret's ciphertext is bound to. The binding prevents anyone
// from swapping two encrypted secrets in the log.
func sealedName(id vault.ID) string { return "secret " + id.String() }

// sealKey returns the key that encrypts the secrets in the log.
//
// Errors: errs.Unsupported without --tls.
func (h *secretStore) sealKey() (authority.SealKey, error) {
	if h.key == nil {
		return authority.SealKey{}, fmt.Errorf("this cluster has no key that encrypts secrets; restart its masters with --tls: %w",
			errs.Unsupported)
	}
	return *h.key, nil
}

// setDefaultOwner sets the principal of a PUT_SECRET or REMOVE_SECRET call that specifies none to that of the request's
// team. It must run before the call is authorized. If there is no such team, it writes the response and returns false.
func (h *secretStore) setDefaultOwner(w http.ResponseWriter, r *http.Request, call *master.Call) bool {
	put, remove := call.PutSecret, call.RemoveSecret
	if (put == nil || put.Principal != nil) && (remove == nil || remove.Principal != nil) {
		return true
	}
	if !h.guard.LoggedIn(w, r, access.Write) {
		return false
	}
	owner, err := h.guard.Owner(r)
	if err != nil {
		h.guard.Forbid(w, r, "%s", errs.Text(err))
		return false
	}
	if put != nil {
		put.Principal = cmp.Or(put.Principal, &owner)
	}
	if remove != nil {
		remove.Principal = cmp.Or(remove.Principal, &owner)
	}
	return true
}

func isSecretChange(c *master.Call) bool {
	return c.GetType() == master.Call_PUT_SECRET || c.GetType() == master.Call_REMOVE_SECRET
}

// changeSecret answers PUT_SECRET and REMOVE_SECRET. The call must already be authorized.
func (h *secretStore) changeSecret(w http.ResponseWriter, r *http.Request, call *master.Call) {
	// Prepare a removal. For PUT_SECRET, id, change and err are all replaced below.
	id := vault.ID{Principal: call.GetRemoveSecret().GetPrincipal(), Name: call.GetRemoveSecret().GetName()}
	change := func(v *vault.Vault) (registry.Change, error) { return v.Remove(id) }
	_, err := h.sealKey() // without a key, removal is unsupported too
	if put := call.GetPutSecret(); call.GetType() == master.Call_PUT_SECRET {
		id = vault.ID{Principal: put.GetPrincipal(), Name: put.GetName()}
		var s *stored.Secret
		s, err = h.seal(id, put.GetValue())
		change = func(v *vault.Vault) (registry.Change, error) { return v.Put(s) }
	}
	if !h.guard.AllowChange(w, r, access.Input{Team: teams.Of(id.Principal), Kind: access.SecretInput, Name: id.Name}) {
		return
	}
	if err == nil {
		err = h.loop().WithVault(guard.Account(r.Context()), func(v *vault.Vault) ([]registry.Change, error) {
			c, err := change(v)
			if err != nil {
				return nil, err
			}
			return []registry.Change{c}, nil
		})
	}
	if err != nil {
		fail(w, err)
		return
	}
	h.guard.AuditChange(r, fmt.Sprintf("%s %s", call.GetType(), id))
	w.WriteHeader(http.StatusOK)
}

// seal validates and encrypts a secret, and returns the record to store in the registry.
func (h *secretStore) seal(id vault.ID, value []byte) (*stored.Secret, error) {
	key, err := h.sealKey()
	if err == nil {
		err = errors.Join(secrets.CheckName(id.Name), secrets.CheckValue(value))
	}
	if err != nil {
		return nil, err
	}
	sealed, err := key.Seal(sealedName(id), value)
	return &stored.Secret{
		Principal: id.Principal, Name: id.Name, Sealed: sealed, Bytes: uint32(len(value)), Updated: time.Now().UnixNano(),
	}, err
}

// listSecrets answers GET_SECRETS with the secrets that the caller may see.
func (h *secretStore) listSecrets(account string, caller access.Caller) (*master.Response, error) {
	var all []*stored.Secret
	err := h.loop().WithVault(account, func(v *vault.Vault) ([]registry.Change, error) {
		all = v.All()
		return nil, nil
	})
	if err != nil {
		return nil, err
	}
	policy, out := h.guard.Policy(), &master.Response_GetSecrets{}
	for _, s := range all {
		if !policy.Allows(caller, access.Need{Action: access.ViewSecrets, Object: access.Secret(s.GetPrincipal(), s.GetName())}) {
			continue
		}
		out.Secrets = append(out.Secrets, &master.Response_GetSecrets_Secret{
			Principal: proto.String(s.GetPrincipal()), Name: proto.String(s.GetName()),
			Updated: &v1.TimeInfo{Nanoseconds: proto.Int64(s.GetUpdated())}, Bytes: proto.Uint32(s.GetBytes()),
		})
	}
	return &master.Response{Type: master.Response_GET_SECRETS.Enum(), GetSecrets: out}, nil
}
