package state

import (
	"encoding/json"
	"slices"

	"google.golang.org/protobuf/proto"

	"mezzo/api/services/spec"
	"mezzo/components/services/core/effect"
	"mezzo/components/services/core/queue"
	"mezzo/internal/sorted"
)

// The state is stored in small records, so that a change of one task does not write its whole service:
//
//	project/PROJECT
//	origin/PROJECT                  see Origins
//	release/…, shelf/…              see package release
//	service/PROJECT/SERVICE
//	version/PROJECT/SERVICE/NUMBER
//	slot/PROJECT/SERVICE/ID         with its tasks; a slot that never had one is not stored
//	run/PROJECT/SERVICE/NUMBER
//	volume/NAME
//	deleted/NAME@GENERATION         a removed volume whose data is kept
//	alias/NAME                      the own name of a removed volume
//	claims/PROJECT/SERVICE          of a service that is down
//	tag/PROJECT/HASH                the digest of an image
//	result/ID                       of a one-off job; until its end it is a service whose PROJECT is empty
//	summary/ID, summaries/gaps      see package summary
//	array/ID                        see package queue
//	abandoned/TASK                  the ID of its agent
//	protect/…                       see package snapshots
//	transfer/ID, chore/ID           see package transfer
//	awaiting/agents                 see noteAwaited
//
// A record is the JSON of the exported fields of its type. Those may be added, but must never change their meaning.

// MaxChangedSlots limits the slots that one Flush changes, so that its records fit into one entry of the log.
const MaxChangedSlots = 5000

// Journal collects the records that have changed.
type Journal struct {
	changed     map[string]any // by key; nil deletes the record. The values are encoded when they are taken.
	bytes       int            // about their size; see sizeOf
	launchBytes int            // about the size of the tasks that the shell launches after saving these records
}

// Put saves the JSON that value has at the next Flush. nil deletes the record. Other packages use it only for their own records.
func (j *Journal) Put(key string, value any) {
	if j.changed == nil {
		j.changed = map[string]any{}
	}
	before := len(j.changed)
	j.changed[key] = value
	if len(j.changed) > before {
		j.bytes += sizeOf(value)
	}
}

// Full reports whether further changes must wait for the next Flush, so that the records fit into one entry of the log, and
// the launches into the leader's memory.
func (j *Journal) Full() bool {
	return j.bytes >= MaxChangedSlots*recordBytes || j.launchBytes >= maxLaunchBytes
}

// maxLaunchBytes limits the launches of one Flush. Replicas share their spec, but the shell makes a copy of it for each task.
const maxLaunchBytes = 16 << 20

// AddLaunch counts the launch of a task of a version.
func (j *Journal) AddLaunch(v *Version, l *effect.Launch) {
	j.launchBytes += len(v.SpecJSON)
	for _, name := range slices.Concat(l.ProjectNames, l.DependsOn) {
		j.launchBytes += len(name)
	}
}

// recordBytes is about the most that a slot, a service or one attempt of a run takes in the log.
const recordBytes = 1500

// mountRecordBytes is what a mount takes in a record, apart from its texts.
const mountRecordBytes = 80

// The record of an array may list an index three times. Each way in which its elements have ended takes endRecordBytes.
const (
	elementRecordBytes = 3 * len("9999999,")
	endRecordBytes     = 150
)

// PrerequisiteBytes is the most that one prerequisite adds to the record of a one-off job.
const PrerequisiteBytes = spec.MaxIDBytes + 30

// sizeOf estimates the size of a record without encoding it.
func sizeOf(value any) int {
	switch v := value.(type) {
	case *VersionRecord:
		return recordBytes + len(v.SpecJSON) + 2*proto.Size(v.Grant())
	case *RunRecord:
		return recordBytes * (1 + len(v.Attempts))
	case *ServiceRecord:
		if v.OneOff != nil {
			return recordBytes + PrerequisiteBytes*len(v.OneOff.Entry.After)
		}
		return recordBytes + aheadBytes*len(v.Ahead)
	case *Claims:
		bytes := recordBytes
		for _, m := range v.Mounts {
			bytes += mountRecordBytes + len(m.Source) + len(m.Subpath) + len(m.Target)
		}
		return bytes
	case *queue.Array:
		return recordBytes + elementRecordBytes*v.Shown.Array.Count + endRecordBytes*len(v.Ends) + PrerequisiteBytes*len(v.Unmet)
	case interface{ StoredBytes() int }:
		return recordBytes + v.StoredBytes()
	case json.RawMessage:
		return max(recordBytes, len(v))
	}
	return recordBytes
}

func (j *Journal) take() (records []effect.Record) {
	records = slices.Grow(records, len(j.changed))
	for _, key := range sorted.Keys(j.changed) {
		r := effect.Record{Key: key}
		if value := j.changed[key]; value != nil {
			r.Value = Encode(value)
		}
		records = append(records, r)
	}
	*j = Journal{}
	return records
}

// Encode returns the JSON of a type that has nothing that JSON can't encode.
func Encode(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic("services/core: encode a record: " + err.Error())
	}
	return data
}
