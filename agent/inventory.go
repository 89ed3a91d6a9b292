package agent

import (
	"bytes"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/checkpoint"
	"mezzo/agent/core"
	"mezzo/api/features"
)

// inventory knows which features the records of the checkpoint use. It stores the
// features.Set that lists them in the same transaction as the records, and keeps fields
// that only newer agents know.
type inventory struct {
	release string
	users   map[string]map[string]bool // by feature: the keys of the records that use it
	before  *features.Set              // the Set that an earlier agent left
	unknown map[string][]byte          // by key: fields that this release does not know, encoded
	stored  []byte                     // the Set as it is on disk, encoded; nil: there is none
	next    []byte                     // the Set that the Commit under way stores
}

func newInventory(release string) *inventory {
	return &inventory{release: release, users: map[string]map[string]bool{}, unknown: map[string][]byte{}}
}

// featuresKey is the key of the Set's record.
const featuresKey = "features"

// featureOf is the feature that a record uses, by the prefix of its key. Frameworks,
// tasks and their lives are the first version of the file.
var featureOf = map[string]string{
	prefixes[core.ConvertedRecord]: "reservations",
	prefixes[core.ExecutorRecord]:  "executors",
	prefixes[core.OperationRecord]: "operations",
	prefixes[core.NestedRecord]:    "nested-containers",
}

const (
	// newerAgent is the advice in errors about files that this release can't use.
	newerAgent = "start the release that wrote it, or a newer one; or end all its tasks and begin as a new agent with --recover=cleanup"
	// tooOld is the error text that an agent prints if it is too old to know about features.
	tooOld = "this file uses what this release does not know: start the newer release again, and not with --strict=false"
)

// load reads the Set and notes what the records use.
//
// Errors: errs.Unsupported if the Set requires a feature that is not known here.
func (v *inventory) load(path string, records map[string][]byte) error {
	if set, ok := records[featuresKey]; ok {
		v.before, v.stored = &features.Set{}, set
		if err := proto.Unmarshal(set, v.before); err != nil {
			return fmt.Errorf("read the features of %q: %w", path, err)
		}
	}
	v.note(records)
	return features.AgentFiles.Check(v.before, path, newerAgent)
}

// note updates the inventory for records that were set, or removed if nil.
func (v *inventory) note(records map[string][]byte) {
	for key, value := range records {
		if value == nil {
			delete(v.unknown, key)
		}
		prefix, _, _ := strings.Cut(key, "/")
		feature, ok := featureOf[prefix+"/"]
		switch {
		case !ok:
		case len(value) == 0:
			delete(v.users[feature], key)
		case v.users[feature] == nil:
			v.users[feature] = map[string]bool{key: true}
		default:
			v.users[feature][key] = true
		}
	}
}

// changes returns the changes to commit with some records so that the stored Set stays right.
func (v *inventory) changes(records map[string][]byte) []checkpoint.Change {
	v.note(records)
	var names []string
	for feature, keys := range v.users {
		if len(keys) > 0 {
			names = append(names, feature)
		}
	}
	set := features.AgentFiles.Merge(features.AgentFiles.Using(v.release, names...), v.before)
	if set == nil {
		return nil
	}
	var err error
	if v.next, err = (proto.MarshalOptions{Deterministic: true}).Marshal(set); err != nil {
		panic(fmt.Sprintf("encode a set of features: %v", err)) // a bug: this program built the message
	}
	if bytes.Equal(v.next, v.stored) {
		return nil
	}
	return []checkpoint.Change{{Key: featuresKey, Value: v.next}, checkpoint.Barrier(tooOld, len(features.AgentFiles.Barred(set)) > 0)}
}

// committed notes that the last result of changes is stored.
func (v *inventory) committed() { v.stored = v.next }

// keepUnknown remembers the fields of a record that only newer agents know.
func (v *inventory) keepUnknown(key string, record proto.Message) {
	if b := record.ProtoReflect().GetUnknown(); len(b) > 0 {
		v.unknown[key] = b
	}
}

// encode returns a record with the fields that newer agents gave it.
func (v *inventory) encode(key string, record proto.Message) []byte {
	b, err := proto.MarshalOptions{AllowPartial: true}.Marshal(record)
	if err != nil {
		panic(fmt.Sprintf("encode a record: %v", err)) // a bug: this program built the message
	}
	if len(record.ProtoReflect().GetUnknown()) == 0 {
		b = append(b, v.unknown[key]...)
	}
	return b
}
