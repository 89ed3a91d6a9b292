package hostnames

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"mezzo/internal/supervise"
	"mezzo/replog/state"
)

// machines describes the cluster's machines. A silent master gets the names that it had when it last answered, so that no team can
// claim one of them while that master is down. machines stores the names of the masters that have answered.
func (r *Registry) machines(ctx context.Context) ([]Machine, error) {
	all, err := r.deps.Machines(ctx)
	if err != nil || !slices.ContainsFunc(all, func(m Machine) bool { return m.Remembered }) {
		return all, err
	}
	v, err := r.deps.Store.Fetch(ctx, strings.TrimSuffix(r.deps.Prefix, "/")+"-masters") // each variable below Prefix is a host name
	if err != nil {
		return nil, err
	}
	var stored map[string][]string         // by Machine.Title
	_ = json.Unmarshal(v.Value(), &stored) // It is empty at first.
	all, next := slices.Clone(all), map[string][]string{}
	for i, m := range all {
		if !m.Remembered {
			continue
		}
		if names := stored[m.Title]; m.Silent && names != nil {
			all[i].Names = names
		}
		next[m.Title] = all[i].Names
	}
	if value, _ := json.Marshal(next); !bytes.Equal(value, v.Value()) { // strings always encode
		// The answer does not depend on this commit, and the next call repeats one that has failed.
		_, _, _ = supervise.Commit(r.ctx, r.deps.Store.Commit, state.Txn{Put: []state.Variable{state.Restore(v.Name(), v.Version(), value)}})
	}
	return all, nil
}
