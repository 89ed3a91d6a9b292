package pods

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/pods/history"
	"mezzo/orchestrator/pods/object"
	"mezzo/replog/state"
)

// The names of a namespace's variables, below Deps.Prefix. They are persistent, so they must not change.
//
//	TEAM/floor    the floor of its history, in decimal; it is missing until the floor has moved
//	TEAM/NUMBER   a history.Revision, encrypted if it begins with sealedMark
const floorName = "floor"

var errStopped = fmt.Errorf("no master runs the pods at this moment; try again in a second: %w", errs.Unavailable)

// term is one period in which this master leads. Nothing of it outlives the period, except what is in the log.
type term struct {
	*Server
	ctx   context.Context // ends with the term
	store state.Store
	port  string // of this master

	mu         sync.Mutex            // protects the fields below, namespace.users, and additions to running
	namespaces map[string]*namespace // by team: those that have variables or users
	running    supervise.Group       // the runners
}

// startTerm loads the namespaces that the log has, and starts their runners.
func startTerm(ctx context.Context, s *Server, store state.Store, leader *v1.MasterInfo) *term {
	t := &term{Server: s, ctx: ctx, store: store, port: fmt.Sprint(leader.GetPort()), namespaces: map[string]*namespace{}}
	variables := map[string][]state.Variable{}
	for _, v := range s.deps.Ensemble.State().All(s.deps.Prefix) {
		team, _, _ := strings.Cut(strings.TrimPrefix(v.Name(), s.deps.Prefix), "/")
		variables[team] = append(variables[team], v)
	}
	for team, all := range variables {
		n := newNamespace(t, team)
		t.namespaces[team] = n
		if n.unreadable = n.load(all); n.unreadable != nil {
			s.deps.Log.Error("can't load the pods of a team", "team", team, "err", n.unreadable)
			continue
		}
		n.charge()
		n.startRunner()
	}
	return t
}

// load builds the history from the variables of the namespace.
func (n *namespace) load(variables []state.Variable) (err error) {
	defer supervise.Recover(n.ctx, &err, "team", n.team) // One team's input must not keep the other teams' pods from loading.
	var floor uint64
	var revisions []*history.Revision
	for _, v := range variables {
		if v.Name() == n.prefix+floorName {
			floor, err = strconv.ParseUint(string(v.Value()), 10, 64)
		} else {
			r := &history.Revision{Object: &object.Object{}}
			revisions = append(revisions, r)
			var text []byte
			if text, err = n.unseal(v.Name(), v.Value()); err == nil {
				err = json.Unmarshal(text, r)
			}
		}
		if err != nil {
			return fmt.Errorf("variable %s: %w: %w", v.Name(), err, errs.Corrupt)
		}
	}
	n.history = history.New(floor, revisions)
	return nil
}

// wait returns when all runners have ended. t.ctx must have ended.
func (t *term) wait() {
	t.mu.Lock() // a caller of startRunner has either finished, or will see that the term is over
	all := t.namespaces
	t.namespaces = nil
	t.mu.Unlock()
	t.running.Wait()
	for _, n := range all {
		n.close()
	}
}

// open returns the namespace of a team. The caller must call done.
//
// Errors: *object.Status.
func (t *term) open(team string) (n *namespace, done func(), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch n = t.namespaces[team]; {
	case t.ctx.Err() != nil:
		return nil, nil, errNotLeading()
	case n == nil && len(t.namespaces) >= teams.Max: // without certificates, every name is a team
		return nil, nil, object.Refuse(http.StatusForbidden, "at most %d teams can have pods; use one of those", teams.Max)
	case n == nil:
		n = newNamespace(t, team)
		t.namespaces[team] = n
	case n.unreadable != nil:
		return nil, nil, object.Refuse(http.StatusInternalServerError, "the pods of team %s can't be loaded: %v", team, n.unreadable)
	}
	n.users++
	return n, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if n.users--; n.users == 0 && n.runner.Load() == nil && t.namespaces[team] == n {
			n.cancel()
			delete(t.namespaces, team)
		}
	}, nil
}

// find returns the namespace of a team, or nil.
func (t *term) find(team string) *namespace {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.namespaces[team]
}

// remove ends the namespace of a team, and deletes its variables.
//
// Errors: errs.Unavailable.
func (t *term) remove(team string) error {
	n := t.find(team)
	if n == nil {
		return nil
	}
	n.close()
	if all := t.deps.Ensemble.State().All(n.prefix); len(all) > 0 {
		if _, ok, err := supervise.Commit(t.ctx, t.store.Commit, state.Txn{Delete: all}); err != nil || !ok {
			return errStopped
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.namespaces, team)
	return nil
}
