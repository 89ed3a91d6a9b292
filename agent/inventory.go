package agent

import (
	"bytes"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"mezzo/agent/checkpoint"
	"mezzo/agent/core"
	"mezzo/api/wire/features"
)

// inventory makes it safe to downgrade an agent. The journal stores the features.Set of the checkpoint
// in the same transaction as the records, and an agent refuses a checkpoint that requires a feature it
// does not know.
//
// The inventory also preserves protobuf fields written by a newer release, which would otherwise be
// lost when this release rewrites a record.
type inventory struct {
	release       string            // this agent's release
	startupSet    *features.Set     // the Set that was read at startup
	unknownFields map[string][]byte // by key: fields that this release does not know, encoded
	savedSet      []byte            // the Set as it is on disk, encoded; nil if there is none
	pendingSet    []byte            // the Set that the current commit is writing, encoded
	updateKeys    map[string]bool   // the keys of the update records, including those of the current commit
}

func newInventory(release string) *inventory {
	return &inventory{release: release, unknownFields: map[string][]byte{}, updateKeys: map[string]bool{}}
}

// featuresKey is the key of the Set's record.
const featuresKey = "features"

// newerFilesAdvice is the advice in errors about files that this release can't use.
const newerFilesAdvice = "start the release that wrote it, or a newer one; " +
	"or end all its tasks and begin as a new agent with --recover=cleanup"

// load reads the Set.
//
// Errors: errs.Unsupported if the Set requires a feature that is not known here.
func (v *inventory) load(path string, records map[string][]byte) error {
	v.noteUpdates(records)
	if set, ok := records[featuresKey]; ok {
		v.startupSet, v.savedSet = &features.Set{}, set
		if err := proto.Unmarshal(set, v.startupSet); err != nil {
			return fmt.Errorf("read the features of %q: %w", path, err)
		}
	}
	return features.AgentFiles.Check(v.startupSet, path, newerFilesAdvice)
}

// changes takes note of records that are about to be committed; a nil value is a removal. If the Set on disk is
// not the current one, it returns one more write for the same commit. Call v.committed once the commit succeeds.
func (v *inventory) changes(records map[string][]byte) []checkpoint.Change {
	for key, value := range records {
		if value == nil {
			delete(v.unknownFields, key)
		}
	}
	v.noteUpdates(records)
	used := []string{features.Release04, features.Release05}
	if len(v.updateKeys) > 0 {
		used = append(used, features.UpdateRecords)
	}
	// Merge carries over the features that only a newer release knows, since the file still has their data.
	set := features.AgentFiles.Merge(features.AgentFiles.Using(v.release, used...), v.startupSet)
	var err error
	if v.pendingSet, err = (proto.MarshalOptions{Deterministic: true}).Marshal(set); err != nil {
		panic(fmt.Sprintf("encode a set of features: %v", err)) // a bug: this program built the message
	}
	if bytes.Equal(v.pendingSet, v.savedSet) {
		return nil
	}
	return []checkpoint.Change{{Key: featuresKey, Value: v.pendingSet}}
}

// noteUpdates keeps v.updateKeys current. A nil value is a removal.
func (v *inventory) noteUpdates(records map[string][]byte) {
	for key, value := range records {
		if value == nil {
			delete(v.updateKeys, key)
		} else if strings.HasPrefix(key, prefixes[core.UpdateRecord]) {
			v.updateKeys[key] = true
		}
	}
}

// committed notes that the pending Set has been saved.
func (v *inventory) committed() { v.savedSet = v.pendingSet }

// keepUnknown remembers the fields of a record that only newer agents know.
func (v *inventory) keepUnknown(key string, record proto.Message) {
	if b := record.ProtoReflect().GetUnknown(); len(b) > 0 {
		v.unknownFields[key] = b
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
		b = append(b, v.unknownFields[key]...)
	}
	return b
}
