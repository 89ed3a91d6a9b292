package core_test

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"mezzo/master/core"
	"mezzo/master/policy"
)

// TestUnknownRegistryFieldsPreserved checks that rewriting a registry record preserves fields that
// only a newer release knows. It simulates such a field by appending protobuf field 900 to a record
// in w.stored, the in-memory registry of the test harness.
func TestUnknownRegistryFieldsPreserved(t *testing.T) {
	w := newWorld(t, core.Config{})
	w.step(core.SetWeights{Weights: map[string]policy.Weight{"web": 2000}})
	extra := protowire.AppendString(protowire.AppendTag(nil, 900, protowire.BytesType), "later")
	const name = "registry/role/web"
	w.stored[name] = append(w.stored[name], extra...)
	before := w.stored[name]
	// A new leader loads the record, and rewrites it with another weight.
	w.failover()
	w.step(core.SetWeights{Weights: map[string]policy.Weight{"web": 3000}})
	if after := w.stored[name]; bytes.Equal(after, before) || !bytes.HasSuffix(after, extra) {
		t.Errorf("record %q became %q, want a changed record that still ends with the unknown field", before, after)
	}
}
