package master

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/guard"
	"mezzo/api/link"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mesos/v1/scheduler"
	stored "mezzo/api/registry"
	"mezzo/api/secrets"
	"mezzo/internal/errs"
	"mezzo/master/core"
	"mezzo/master/registry"
	"mezzo/master/vault"
)

// The values of secrets bypass the core, which remembers and shows what it gets:
//
//	ACCEPT ─▶ takeSecrets ─▶ tasks without values ─▶ core ─▶ RunTask ─▶ addTo ─▶ agent
//	               └────────────── launchValues ──────────────────────────┘
//
// If this master stops leading in between, the values are lost together with the launch.

// launchValues has the values of the secrets that one ACCEPT call launches with: by the TaskInfo, or by
// the TaskGroupInfo.
type launchValues map[proto.Message]secrets.Values

// addTo returns an effect of the call. If the effect launches a task, the values are added to it.
func (v launchValues) addTo(e core.Effect) core.Effect {
	send, ok := e.(core.SendAgent)
	if !ok || len(v) == 0 {
		return e
	}
	if run := send.Message.GetRunTask(); run != nil && len(v[run.GetTask()]) > 0 {
		send.Message = &link.FromMaster{Message: &link.FromMaster_RunTask{RunTask: &link.RunTask{
			Framework: run.GetFramework(), Task: run.GetTask(), Secrets: toWire(v[run.GetTask()]),
		}}}
	}
	if run := send.Message.GetRunTaskGroup(); run != nil && len(v[run.GetGroup()]) > 0 {
		send.Message = &link.FromMaster{Message: &link.FromMaster_RunTaskGroup{RunTaskGroup: &link.RunTaskGroup{
			Framework: run.GetFramework(), Executor: run.GetExecutor(), Group: run.GetGroup(), Secrets: toWire(v[run.GetGroup()]),
		}}}
	}
	return send
}

func toWire(v secrets.Values) (list []*link.Secret) {
	for _, key := range slices.Sorted(maps.Keys(v)) {
		list = append(list, &link.Secret{Key: key, Value: v[key]})
	}
	return list
}

// launched is one launch of an ACCEPT call, with the secrets in it.
type launched struct {
	key   proto.Message // the launch's key in launchValues
	tasks []*v1.TaskInfo
	parts []proto.Message // the messages that can name secrets
}

// launchesIn returns all launches of a call. It moves the values that the framework sent out of them.
func launchesIn(accept *scheduler.Call_Accept, values launchValues) (all []launched) {
	take := func(key proto.Message, executor *v1.ExecutorInfo, tasks ...*v1.TaskInfo) {
		found := secrets.Values{}
		l := launched{key: key, tasks: tasks, parts: []proto.Message{executor}}
		found.Withhold(executor, "executor "+executor.GetExecutorId().GetValue())
		for _, t := range tasks {
			own := t.Executor
			t.Executor = nil // Its label must not depend on the task: later tasks name the same executor.
			found.Withhold(t, "task "+t.GetTaskId().GetValue())
			t.Executor = own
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

// takeSecrets moves the values of all secrets out of the tasks that a call launches, and adds the values
// of those that the tasks name. Tasks that can't have a secret are added to forbidden.
func (m *Master) takeSecrets(
	r *http.Request, accept *scheduler.Call_Accept, forbidden map[proto.Message]string,
) (launchValues, map[proto.Message]string, error) {
	if accept == nil {
		return nil, forbidden, nil
	}
	values := launchValues{}
	caller, policy := guard.Caller(r.Context()), m.guard.Policy()
	known := map[vault.ID][]byte{}
	for _, l := range launchesIn(accept, values) {
		err := values[l.key].Check()
		for _, part := range l.parts {
			for _, n := range access.Uses(caller.Principal, part) {
				if d := policy.Decide(caller, n); err == nil && !d.Allowed {
					err = errors.New(d.String())
				}
			}
		}
		for _, part := range l.parts {
			for _, s := range secrets.All(part) {
				if err != nil || s.GetType() != v1.Secret_REFERENCE {
					continue
				}
				var value []byte
				if value, err = m.secret(caller, s.GetReference(), known); err == nil {
					values[l.key][secrets.Key(s)] = value
				}
			}
		}
		if err == nil {
			err = values[l.key].Check()
		}
		if errors.Is(err, errs.Exhausted) || errors.Is(err, errs.Unavailable) { // the framework can repeat the call
			return nil, nil, err
		}
		if err != nil {
			if forbidden == nil {
				forbidden = map[proto.Message]string{}
			}
			for _, t := range l.tasks {
				if forbidden[t] == "" {
					forbidden[t] = errs.Text(err)
				}
			}
		}
	}
	return values, forbidden, nil
}

// secret returns the value of a secret that a task names. known has those that were read for the same
// call.
//
// Errors: errs.NotFound and errs.Invalid with what to do; errs.Unavailable if this master stops leading.
func (m *Master) secret(caller access.Caller, named *v1.Secret_Reference, known map[vault.ID][]byte) ([]byte, error) {
	var id vault.ID
	id.Principal, id.Name = secrets.Split(named.GetName(), caller.Principal)
	value, ok := known[id]
	if !ok {
		key, err := m.lockKey()
		if err != nil {
			return nil, err
		}
		var s *stored.Secret
		err = m.loop().ask(request{vault: func(v *vault.Vault) ([]registry.Change, error) {
			s = v.Get(id)
			return nil, nil
		}})
		switch {
		case err != nil:
			return nil, err
		case s == nil:
			return nil, fmt.Errorf("there is no secret %q of %s; store it with `mezzo secret put`: %w", id.Name, ownerText(id), errs.NotFound)
		}
		if value, err = key.Open(sealedName(id), s.GetSealed()); err != nil {
			return nil, err
		}
		known[id] = value
	}
	part, err := secrets.Pick(value, named.GetKey())
	if err != nil {
		return nil, fmt.Errorf("secret %q: %w", id.Name, err)
	}
	return part, nil
}

func ownerText(id vault.ID) string {
	if id.Principal == "" {
		return "callers without a login"
	}
	return id.Principal
}

// sealedName is the name under which a secret is encrypted, so that nobody can exchange two in the log.
func sealedName(id vault.ID) string { return "secret " + id.String() }

// lockKey returns the key that encrypts the secrets in the log.
//
// Errors: errs.Unsupported without --tls.
func (m *Master) lockKey() (authority.LockKey, error) {
	if m.deps.Lock == nil {
		return authority.LockKey{}, fmt.Errorf("this cluster has no key that encrypts secrets; restart its masters with --tls: %w",
			errs.Unsupported)
	}
	return *m.deps.Lock, nil
}

// nameOwner puts the caller's principal into a call about a secret that names none.
func nameOwner(call *master.Call, principal string) {
	if c := call.PutSecret; c != nil && c.Principal == nil {
		c.Principal = &principal
	}
	if c := call.RemoveSecret; c != nil && c.Principal == nil {
		c.Principal = &principal
	}
}

func isSecretChange(c *master.Call) bool {
	return c.GetType() == master.Call_PUT_SECRET || c.GetType() == master.Call_REMOVE_SECRET
}

// changeSecret answers PUT_SECRET and REMOVE_SECRET. The caller has the permission.
func (m *Master) changeSecret(w http.ResponseWriter, r *http.Request, call *master.Call) {
	id := vault.ID{Principal: call.GetRemoveSecret().GetPrincipal(), Name: call.GetRemoveSecret().GetName()}
	change := func(v *vault.Vault) (registry.Change, error) { return v.Remove(id) }
	_, err := m.lockKey()
	if put := call.GetPutSecret(); call.GetType() == master.Call_PUT_SECRET {
		id = vault.ID{Principal: put.GetPrincipal(), Name: put.GetName()}
		var s *stored.Secret
		s, err = m.seal(id, put.GetValue())
		change = func(v *vault.Vault) (registry.Change, error) { return v.Put(s) }
	}
	if err == nil {
		err = m.loop().ask(request{vault: func(v *vault.Vault) ([]registry.Change, error) {
			c, err := change(v)
			if err != nil {
				return nil, err
			}
			return []registry.Change{c}, nil
		}})
	}
	if err != nil {
		fail(w, err)
		return
	}
	m.guard.Changed(r, fmt.Sprintf("%s %s", call.GetType(), id))
	w.WriteHeader(http.StatusOK)
}

// seal returns a secret as the registry stores it.
func (m *Master) seal(id vault.ID, value []byte) (*stored.Secret, error) {
	key, err := m.lockKey()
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
func (m *Master) listSecrets(caller access.Caller) (*master.Response, error) {
	var all []*stored.Secret
	err := m.loop().ask(request{vault: func(v *vault.Vault) ([]registry.Change, error) {
		all = v.All()
		return nil, nil
	}})
	if err != nil {
		return nil, err
	}
	policy, out := m.guard.Policy(), &master.Response_GetSecrets{}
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
