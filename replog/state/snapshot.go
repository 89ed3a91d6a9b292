package state

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	api "mezzo/api/wire/replog"
)

// Snapshot returns all variables at one position of the log, ordered by name. It has every change that was finished
// before the call.
func (t *Term) Snapshot(ctx context.Context) ([]Variable, error) {
	all := t.state.All("")
	if err := t.log.Confirm(ctx); err != nil {
		return nil, fmt.Errorf("read all variables: %w", err)
	}
	return all, nil
}

// encodedBytes is the size at which Encode begins another entry.
const encodedBytes = 1 << 20

// Encode returns log entries that put the variables with their versions. A variable with version 0 gets the position
// of its entry.
func Encode(all []Variable) (entries [][]byte, err error) {
	for len(all) > 0 {
		changes := &api.Changes{}
		for size := 0; len(all) > 0 && size < encodedBytes; all = all[1:] {
			changes.Changes = append(changes.Changes, put(all[0].name, all[0].version, all[0].value))
			size += len(all[0].name) + len(all[0].value) + overhead
		}
		data, err := proto.Marshal(changes)
		if err != nil {
			return nil, fmt.Errorf("encode variables: %w", err)
		}
		entries = append(entries, data)
	}
	return entries, nil
}

// Decode returns the variables that remain after some log entries, ordered by name. It is the inverse of Encode.
//
// Errors: errs.Corrupt.
func Decode(entries [][]byte) ([]Variable, error) {
	all := map[string]Variable{}
	for _, data := range entries {
		changes := &api.Changes{}
		if err := parse(data, changes); err != nil {
			return nil, fmt.Errorf("decode variables: %w", err)
		}
		for _, c := range changes.GetChanges() {
			if p := c.GetPut(); p != nil {
				all[p.GetName()] = Variable{p.GetName(), p.GetVersion(), p.GetValue()}
			} else {
				delete(all, c.GetDelete())
			}
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b Variable) int { return strings.Compare(a.name, b.name) }), nil
}
