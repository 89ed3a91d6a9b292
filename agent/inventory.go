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

// inventory makes it safe to downgrade an agent. It tracks which format features (see package
// features) the checkpoint's records use, and the journal stores that features.Set in the same
// transaction as the records. An older release reads the Set and refuses a checkpoint that requires
// a feature it does not know.
//
// The inventory also preserves protobuf fields written by a newer release, which would otherwise be
// lost when this release rewrites a record.
type inventory struct {
	release string
	users   map[string]map[string]bool // by feature: the keys of the records that use it
	loaded  *features.Set              // the Set that was read at startup
	unknown map[string][]byte          // by key: fields that this release does not know, encoded
	stored  []byte                     // the Set as it is on disk, encoded; nil if there is none
	next    []byte                     // the Set that the current commit is writing, encoded
}

func newInventory(release string) *inventory {
	return &inventory{release: release, users: map[string]map[string]bool{}, unknown: map[string][]byte{}}
}

// featuresKey is the key of the Set's record.
const featuresKey = "features"

// featureOf maps the prefix of a record's key to the feature that the record uses. Framework, task
// and life records need no feature, because the first version of the file already had them.
var featureOf = map[string]string{
	prefixes[core.ConvertedRecord]: "reservations",
	prefixes[core.ExecutorRecord]:  "executors",
	prefixes[core.OperationRecord]: "operations",
	prefixes[core.NestedRecord]:    "nested-containers",
}

const (
	// newerFilesAdvice is the advice in errors about files that this release can't use.
	newerFilesAdvice = "start the release that wrote it, or a newer one; or end all its tasks and begin as a new agent with --recover=cleanup"
	// tooOldMessage is the error text that an agent prints if it is too old to know about features.
	// Do not reword it: it is part of the key of the checkpoint.Barrier, so a barrier that was
	// written with the old text would never be cleared.
	tooOldMessage = "this file uses what this release does not know: start the newer release again, and not with --strict=false"
)

// load reads the Set and indexes the features that the records use.
//
// Errors: errs.Unsupported if the Set requires a feature that is not known here.
func (v *inventory) load(path string, records map[string][]byte) error {
	if set, ok := records[featuresKey]; ok {
		v.loaded, v.stored = &features.Set{}, set
		if err := proto.Unmarshal(set, v.loaded); err != nil {
			return fmt.Errorf("read the features of %q: %w", path, err)
		}
	}
	v.track(records)
	return features.AgentFiles.Check(v.loaded, path, newerFilesAdvice)
}

// track updates the inventory for changed records. A nil value means that the record was removed. An
// empty record uses no feature.
func (v *inventory) track(records map[string][]byte) {
	for key, value := range records {
		if value == nil {
			delete(v.unknown, key)
		}
		prefix, _, _ := strings.Cut(key, "/")
		feature, ok := featureOf[prefix+"/"]
		switch {
		case !ok: // this kind of record needs no feature
		case len(value) == 0:
			delete(v.users[feature], key)
		case v.users[feature] == nil:
			v.users[feature] = map[string]bool{key: true}
		default:
			v.users[feature][key] = true
		}
	}
}

// changes tracks records that are about to be committed. If they change the Set, it returns the
// changes to add to the same commit: the new Set, and the checkpoint.Barrier that is set or cleared
// to keep out releases which predate Sets. Call committed once the commit succeeds.
func (v *inventory) changes(records map[string][]byte) []checkpoint.Change {
	v.track(records)
	var names []string
	for feature, keys := range v.users {
		if len(keys) > 0 {
			names = append(names, feature)
		}
	}
	set := features.AgentFiles.Merge(features.AgentFiles.Using(v.release, names...), v.loaded)
	// The Set is nil only if this program is built to imitate a release that predates Sets.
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
	needsBarrier := len(features.AgentFiles.NeedBarrier(set)) > 0
	return []checkpoint.Change{{Key: featuresKey, Value: v.next}, checkpoint.Barrier(tooOldMessage, needsBarrier)}
}

// committed notes that the last result of changes is stored.
func (v *inventory) committed() { v.stored = v.next }

// keepUnknown remembers the fields of a record that only newer agents know.
func (v *inventory) keepUnknown(key string, record proto.Message) {
	if b := record.ProtoReflect().GetUnknown(); len(b) > 0 {
		v.unknown[key] = b
	}
}

// encode marshals a record, including the fields that keepUnknown saved for its key.
func (v *inventory) encode(key string, record proto.Message) []byte {
	b, err := proto.MarshalOptions{AllowPartial: true}.Marshal(record)
	if err != nil {
		panic(fmt.Sprintf("encode a record: %v", err)) // a bug: this program built the message
	}
	// Appending encoded fields to a protobuf message adds them to it. If the record still carries
	// its unknown fields, Marshal has already written them.
	if len(record.ProtoReflect().GetUnknown()) == 0 {
		b = append(b, v.unknown[key]...)
	}
	return b
}
