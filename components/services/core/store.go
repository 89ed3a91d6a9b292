package core

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/components/services/queue"
	"mezzo/internal/sorted"
)

// The state is stored in small records, so that a change of one task does not write its whole service:
//
//	project/PROJECT
//	origin/PROJECT                  see origin.go
//	service/PROJECT/SERVICE
//	version/PROJECT/SERVICE/NUMBER
//	slot/PROJECT/SERVICE/ID         with its tasks; a slot that never had one is not stored
//	run/PROJECT/SERVICE/NUMBER
//	volume/NAME
//	tag/PROJECT/HASH                the digest of an image
//	result/ID                       of a one-off job; until its end it is a service whose PROJECT is empty
//	array/ID                        see package queue
//	abandoned/TASK                  the ID of its agent
//	protect/…                       see package protection
//	transfer/ID, chore/ID           see package transfer
//	awaiting/agents                 see noteAwaited
//
// A record is the JSON of the exported fields of its type. Those may be added, but must never change their meaning.

// store collects the records that have changed.
type store struct {
	changed     map[string]any // by key; nil deletes the record. The values are encoded when they are taken.
	bytes       int            // about their size; see sizeOf
	launchBytes int            // about the size of the tasks that the shell launches after saving these records
}

func (s *store) put(key string, value any) {
	if s.changed == nil {
		s.changed = map[string]any{}
	}
	if _, ok := s.changed[key]; !ok {
		s.bytes += sizeOf(value)
	}
	s.changed[key] = value
}

// full reports whether further changes must wait for the next Flush, so that the records fit into one entry of the log, and
// the launches into the leader's memory.
func (s *store) full() bool {
	return s.bytes >= maxChangedSlots*recordBytes || s.launchBytes >= maxLaunchBytes
}

// maxLaunchBytes limits the launches of one Flush. Replicas share their spec, but the shell makes a copy of it for each task.
const maxLaunchBytes = 16 << 20

// addLaunch counts the launch of a task of a version.
func (s *store) addLaunch(v *version, l *Launch) {
	s.launchBytes += len(v.Spec)
	for _, name := range l.ProjectNames {
		s.launchBytes += len(name)
	}
}

// recordBytes is about the most that a slot, a service or one attempt of a run takes in the log.
const recordBytes = 1500

// prerequisiteBytes is the most that one prerequisite adds to the record of a one-off job.
const prerequisiteBytes = spec.MaxIDBytes + 30

// sizeOf estimates the size of a record without encoding it.
func sizeOf(value any) int {
	switch v := value.(type) {
	case *version:
		return recordBytes + len(v.Spec) + 2*proto.Size(v.Grant.grant)
	case *run:
		return recordBytes * (1 + len(v.Attempts))
	case *serviceRecord:
		if v.OneOff != nil {
			return recordBytes + prerequisiteBytes*len(v.OneOff.Entry.After)
		}
	case *queue.Array:
		return recordBytes + len("999,")*v.Shown.Array.Count
	}
	return recordBytes
}

func (s *store) take() (records []Record) {
	for _, key := range sorted.Keys(s.changed) {
		r := Record{Key: key}
		if value := s.changed[key]; value != nil {
			r.Value = encode(value)
		}
		records = append(records, r)
	}
	*s = store{}
	return records
}

// encode returns the JSON of a type that has nothing that JSON can't encode.
func encode(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic("services/core: encode a record: " + err.Error())
	}
	return data
}

// loader fills a new Core from its records.
type loader struct{ core *Core }

// restore reads the records. Each kind refers only to the kinds before it.
func (l loader) restore(records map[string][]byte) error {
	c := l.core
	keys := sorted.Keys(records)
	c.cluster.awaiting = records[awaitingKey] != nil
	c.cluster.wasAwaiting = c.cluster.awaiting
	for _, kind := range []string{"abandoned", "result", "array", "tag", "origin", "project", "volume", "service", "version", "run", "slot"} {
		for _, key := range keys {
			if path, ok := strings.CutPrefix(key, kind+"/"); ok {
				if err := l.restoreRecord(kind, strings.Split(path, "/"), records[key]); err != nil {
					return fmt.Errorf("record %s of services: %w: %w", key, err, errs.Corrupt)
				}
			}
		}
	}
	ended := c.line.results.jobs
	c.line.results = results{}
	slices.SortStableFunc(ended, func(a, b *result) int { return a.Shown.Ended.Compare(b.Shown.Ended) })
	for _, r := range ended {
		c.line.results.add(r)
	}
	var err error
	c.eachServiceAndOneOff(func(s *service) {
		slices.SortFunc(s.versions, func(a, b *version) int { return cmp.Compare(a.Number, b.Number) })
		slices.SortFunc(s.runs, func(a, b *run) int { return cmp.Compare(a.Number, b.Number) })
		slices.SortFunc(s.slots, func(a, b *slot) int { return cmp.Compare(a.ID, b.ID) })
		s.current = s.version(s.Current)
		if s.current == nil {
			err = fmt.Errorf("service %s of project %s lacks its version %d: %w", s.Name, s.Project, s.Current, errs.Corrupt)
			return
		}
		if s.OneOff != nil {
			c.line.enter(oneOff{s})
		}
		s.claimVolumes()
		setAside(s)
	})
	return err
}

func (l loader) restoreRecord(kind string, path []string, data []byte) error {
	c := l.core
	switch kind {
	case "abandoned":
		var agent string
		err := json.Unmarshal(data, &agent)
		c.cluster.abandoned[strings.Join(path, "/")] = agent
		return err
	case "result":
		r := &result{}
		c.line.results.jobs = append(c.line.results.jobs, r) // restore sorts and indexes them
		return json.Unmarshal(data, r)
	case "array":
		a := &queue.Array{}
		c.line.arrays[path[0]] = a
		return json.Unmarshal(data, a)
	case "tag":
		t := &tag{}
		err := json.Unmarshal(data, t)
		c.images.tags[tagKey{t.Project, t.Name}] = t
		return err
	case "origin":
		var origins []api.Origin
		err := json.Unmarshal(data, &origins)
		c.origins[path[0]] = origins
		return err
	case "project":
		return json.Unmarshal(data, c.project(path[0]))
	case "volume":
		v := newVolume(strings.Join(path, "/"), "")
		c.volumes[v.Name] = v
		c.images.anonymous.add(v.Name)
		return json.Unmarshal(data, v)
	}
	if len(path) < 2 {
		return errs.Invalid
	}
	if kind == "service" {
		return json.Unmarshal(data, &c.newService(path[0], path[1]).serviceRecord)
	}
	s := c.service(path[0], path[1])
	if s == nil {
		return fmt.Errorf("its service: %w", errs.NotFound)
	}
	switch kind {
	case "version":
		v := &version{}
		s.versions = append(s.versions, v)
		return cmp.Or(json.Unmarshal(data, v), v.prepare(s))
	case "run":
		r := &run{}
		s.runs = append(s.runs, r)
		return json.Unmarshal(data, r)
	}
	sl := &slot{service: s, stored: true}
	if err := json.Unmarshal(data, &sl.slotRecord); err != nil {
		return err
	}
	sl.key = s.key("slot", sl.ID)
	s.slots = append(s.slots, sl)
	s.lastSlot = max(s.lastSlot, sl.ID)
	for _, t := range sl.Tasks {
		v := s.version(t.Version)
		if v == nil {
			return fmt.Errorf("version %d: %w", t.Version, errs.NotFound)
		}
		t.attach(sl, v, c.cluster.node(t.Agent, t.Host))
	}
	return nil
}
