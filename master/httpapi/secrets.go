package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mesos/secrets"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/teams"
	stored "mezzo/api/wire/registry"
	"mezzo/master/core"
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
// and reads referenced secrets from the vault. A plain name means a secret of the principal owner. takeSecrets calls
// charge for the memory of the secrets that it reads.
//
// It sets event.SecretBytes, and adds the tasks whose secrets are denied, missing or invalid to event.Forbidden.
// It returns an error only for temporary failures, which reject the whole call.
func (h *secretStore) takeSecrets(
	r *http.Request, owner string, event *core.SchedulerCall, charge func(int64) error,
) (loop.LaunchValues, error) {
	accept := event.Call.GetAccept()
	if accept == nil {
		return nil, nil
	}
	values := loop.LaunchValues{}
	caller, policy := guard.Caller(r.Context()), h.guard.Policy()
	reader := &secretReader{store: h, account: guard.Account(r.Context()), owner: owner, charge: charge, cache: map[secretPart][]byte{}}
	event.SecretBytes = map[*v1.TaskInfo]int{}
	for _, l := range extractLaunches(accept, values) {
		bytes, err := 0, cmp.Or(values[l.key].Check(), l.authorize(policy, caller, owner))
		if err == nil {
			bytes, err = reader.resolve(l, values[l.key])
		}
		switch {
		case errors.Is(err, errs.Exhausted) || errors.Is(err, errs.Unavailable): // the framework can retry the call
			return nil, err
		case err != nil:
			event.Forbidden = l.forbid(event.Forbidden, errs.Text(err))
		case bytes > 0 && len(l.tasks) > 0:
			event.SecretBytes[l.tasks[0]] = bytes
		}
	}
	return values, nil
}

// maxReadBytes bounds what one call decrypts and parses.
const maxReadBytes = 64 << 20

// secretReader reads the stored secrets of one call.
type secretReader struct {
	store          *secretStore
	account, owner string
	charge         func(int64) error
	cache          map[secretPart][]byte
	read, charged  int64 // bytes
}

// secretPart names a stored secret. If key is set, it names one field of that secret.
type secretPart struct {
	id  vault.ID
	key string
}

// resolve reads the secrets that l references, and adds them to values, which already holds l's inline secrets. It
// returns the size of all of them. Each use counts, because the agent makes a copy for each.
func (s *secretReader) resolve(l launch, values secrets.Values) (bytes int, err error) {
	for _, part := range l.parts {
		for _, secret := range secrets.All(part) {
			key := secrets.Key(secret)
			if ref := secret.GetReference(); secret.GetType() == v1.Secret_REFERENCE {
				p := secretPart{key: ref.GetKey()}
				p.id.Principal, p.id.Name = secrets.Split(ref.GetName(), s.owner) // "PRINCIPAL/NAME", or the owner's "NAME"
				if values[key], err = s.get(p); err != nil {
					return 0, err
				}
			}
			bytes += len(values[key])
			if bytes > secrets.MaxLaunchBytes {
				return 0, fmt.Errorf("all secrets together have more than the %d bytes allowed; each use counts: %w",
					secrets.MaxLaunchBytes, errs.Invalid)
			}
		}
	}
	return bytes, values.Check()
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

// get returns the value of p. It does not check permissions.
//
// Errors: errs.NotFound and errs.Invalid, with advice for the user; errs.Unavailable if this master
// stops leading; errs.Exhausted.
func (s *secretReader) get(p secretPart) (value []byte, err error) {
	if value, ok := s.cache[p]; ok {
		return value, nil
	}
	if s.read > maxReadBytes {
		return nil, fmt.Errorf("the call has too many different secrets and keys: launch fewer tasks at once: %w", errs.Invalid)
	}
	if p.key == "" {
		value, err = s.store.secret(s.account, p.id)
	} else {
		value, err = s.get(secretPart{id: p.id})
	}
	if err != nil {
		return nil, err
	}
	s.read += int64(len(value))
	if s.read > secrets.MaxValueBytes { // less is free, like a small call
		if err := s.charge(s.read - s.charged); err != nil {
			return nil, err
		}
		s.charged = s.read
	}
	if value, err = secrets.Pick(value, p.key); err != nil {
		return nil, fmt.Errorf("secret %q: %w", p.id.Name, err)
	}
	s.cache[p] = value
	return value, nil
}

// secret returns the decrypted value of a stored secret.
func (h *secretStore) secret(account string, id vault.ID) ([]byte, error) {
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
	return key.Open(sealedName(id), s.GetSealed())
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

// setDefaultOwner sets the principal of each secret that a call stores or removes to that of the request's team, unless the call
// specifies one. It must run before the call is authorized. If there is no such team, it writes the response and returns false.
func (h *secretStore) setDefaultOwner(w http.ResponseWriter, r *http.Request, call *master.Call) bool {
	var unset []**string
	for _, put := range append([]*master.Call_PutSecret{call.PutSecret}, call.PutSecrets...) {
		if put != nil && put.Principal == nil {
			unset = append(unset, &put.Principal)
		}
	}
	if remove := call.RemoveSecret; remove != nil && remove.Principal == nil {
		unset = append(unset, &remove.Principal)
	}
	if len(unset) == 0 {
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
	for _, principal := range unset {
		*principal = &owner
	}
	return true
}

func isSecretChange(c *master.Call) bool {
	return c.GetType() == master.Call_PUT_SECRET || c.GetType() == master.Call_PUT_SECRETS || c.GetType() == master.Call_REMOVE_SECRET
}

// changeSecret answers PUT_SECRET, PUT_SECRETS and REMOVE_SECRET. The call must already be authorized.
func (h *secretStore) changeSecret(w http.ResponseWriter, r *http.Request, call *master.Call, actions []audit.Action) {
	puts, isRemoval := call.GetPutSecrets(), call.GetType() == master.Call_REMOVE_SECRET
	if call.GetType() == master.Call_PUT_SECRET {
		puts = []*master.Call_PutSecret{call.GetPutSecret()}
	}
	var ids []vault.ID
	for _, put := range puts {
		ids = append(ids, vault.ID{Principal: put.GetPrincipal(), Name: put.GetName()})
	}
	if isRemoval {
		ids = []vault.ID{{Principal: call.GetRemoveSecret().GetPrincipal(), Name: call.GetRemoveSecret().GetName()}}
	}
	for _, id := range ids {
		if !h.guard.AllowChange(w, r, access.Input{Team: teams.Of(id.Principal), Kind: access.SecretInput, Name: id.Name}) {
			return
		}
	}
	_, err := h.sealKey() // without a key, removal is unsupported too
	if err == nil && isRemoval {
		err = h.remove(w, r, ids[0], call.GetRemoveSecret().GetForce())
	} else if err == nil {
		err = h.put(r, ids, puts)
	}
	if err != nil {
		Fail(w, err)
		return
	}
	h.guard.Audit(r, actions...)
	w.WriteHeader(http.StatusOK)
}

// put stores some secrets, whose IDs are ids, in one change of the registry.
func (h *secretStore) put(r *http.Request, ids []vault.ID, puts []*master.Call_PutSecret) (err error) {
	if len(puts) == 0 {
		return fmt.Errorf("put_secrets is missing: %w", errs.Invalid)
	}
	sealed := make([]*stored.Secret, len(puts))
	for i, put := range puts {
		if sealed[i], err = h.seal(ids[i], put.GetValue(), put.GetPlain()); err != nil {
			return err
		}
	}
	return h.loop().WithVault(guard.Account(r.Context()), func(v *vault.Vault) ([]registry.Change, error) { return v.PutAll(sealed) })
}

// remove removes a secret. Without force, it refuses one that a service needs.
func (h *secretStore) remove(w http.ResponseWriter, r *http.Request, id vault.ID, force bool) error {
	if !force {
		err := h.guard.CheckUnused(r.Context(), guard.Caller(r.Context()), teams.Of(id.Principal), access.SecretInput, id.Name)
		if errors.Is(err, errs.Unavailable) {
			w.Header().Set("Retry-After", "1") // nothing has changed
		}
		if err != nil {
			return err
		}
	}
	return h.loop().WithVault(guard.Account(r.Context()), func(v *vault.Vault) ([]registry.Change, error) {
		c, err := v.Remove(id)
		if err != nil {
			return nil, err
		}
		return []registry.Change{c}, nil
	})
}

// seal validates and encrypts a secret, and returns the record to store in the registry. If plain is set, the record also contains
// the unencrypted value.
func (h *secretStore) seal(id vault.ID, value []byte, plain bool) (*stored.Secret, error) {
	key, err := h.sealKey()
	if err == nil {
		err = errors.Join(secrets.CheckName(id.Name), secrets.CheckValue(value))
	}
	var plainValue []byte
	if err == nil && plain {
		plainValue = append([]byte{}, value...) // not nil, even if the value is empty
		err = secrets.CheckPlain(value)
	}
	if err != nil {
		return nil, err
	}
	sealed, err := key.Seal(sealedName(id), value)
	return &stored.Secret{
		Principal: id.Principal, Name: id.Name, Sealed: sealed, Bytes: uint32(len(value)), Updated: time.Now().UnixNano(),
		PlainValue: plainValue,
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
			PlainValue: s.GetPlainValue(),
		})
	}
	return &master.Response{Type: master.Response_GET_SECRETS.Enum(), GetSecrets: out}, nil
}

// Secret returns the value of a stored secret, for a component. It checks no permission.
//
// Errors: errs.NotFound; errs.Unsupported without --tls; errs.Unavailable; errs.Exhausted.
func (s *Server) Secret(principal, name string) ([]byte, error) {
	return s.operator.secrets.secret(principal, vault.ID{Principal: principal, Name: name})
}
