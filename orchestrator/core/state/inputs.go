package state

import (
	"container/list"
	"crypto/sha256"
	"slices"

	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
)

// InputKey is equal for one-off jobs that use the same image, files, secrets, volumes and networks, with the same privileges.
//
// Many requests ask what a team's jobs use: to keep a secret, or to protect a volume from a less privileged member. A team's
// thousands of jobs usually differ only in their arguments, so one job of each key answers for all.
type InputKey string

// InputKeyOf returns the key of a job. It leaves out only fields that are known not to matter, so a new field counts.
func InputKeyOf(s *spec.Service, v *VersionRecord) InputKey {
	task := s.Task
	task.Entrypoint, task.Command, task.Labels, task.SealedEnv = nil, nil, nil, nil
	task.TimeLimit, task.Terminal, task.Stream, task.Upload = 0, nil, nil, spec.Upload{}
	task.Env = slices.DeleteFunc(slices.Clone(task.Env), func(e spec.Variable) bool { return e.Secret == nil })
	sum := sha256.Sum256(Encode([]any{&task, v.Granted}))
	return InputKey(sum[:])
}

// ByInputs groups jobs by their InputKey. It computes a key only when Firsts needs it. The zero value is empty.
type ByInputs[T comparable] struct {
	groups  map[InputKey]*list.List // of T, in the order of their arrival; the key "" has the jobs whose key is not known
	members map[T]groupMember
}

type groupMember struct {
	key InputKey
	at  *list.Element // in the group of key
}

// Put adds a job, or notes that its key may change.
func (b *ByInputs[T]) Put(job T) {
	if m, known := b.members[job]; !known || m.key != "" {
		b.move(job, "")
	}
}

// Has reports whether a job was added, and not deleted.
func (b *ByInputs[T]) Has(job T) bool { return b.members[job].at != nil }

// Delete removes a job, if it is there.
func (b *ByInputs[T]) Delete(job T) {
	m, known := b.members[job]
	if !known {
		return
	}
	delete(b.members, job)
	b.groups[m.key].Remove(m.at)
	if b.groups[m.key].Len() == 0 {
		delete(b.groups, m.key)
	}
}

func (b *ByInputs[T]) move(job T, key InputKey) {
	b.Delete(job)
	if b.groups == nil {
		b.groups, b.members = map[InputKey]*list.List{}, map[T]groupMember{}
	}
	if b.groups[key] == nil {
		b.groups[key] = list.New()
	}
	b.members[job] = groupMember{key, b.groups[key].PushBack(job)}
}

// Firsts returns the first job of each group. It calls keyOf for the jobs that were put since the last call.
func (b *ByInputs[T]) Firsts(keyOf func(T) InputKey) (firsts []T) {
	for b.groups[""] != nil {
		job := b.groups[""].Front().Value.(T)
		b.move(job, keyOf(job))
	}
	for _, key := range sorted.Keys(b.groups) {
		firsts = append(firsts, b.groups[key].Front().Value.(T))
	}
	return firsts
}

// GroupOf returns the jobs that the last call of Firsts has grouped with job, including job. It returns nil for an unknown job.
func (b *ByInputs[T]) GroupOf(job T) (all []T) {
	switch m, known := b.members[job]; {
	case known && m.key == "":
		all = []T{job}
	case known:
		for e := b.groups[m.key].Front(); e != nil; e = e.Next() {
			all = append(all, e.Value.(T))
		}
	}
	return all
}

// Compact frees the unused capacity of the maps.
func (b *ByInputs[T]) Compact(x *Compaction) {
	ShrinkMap(x, &b.groups)
	ShrinkMap(x, &b.members)
}

// OneOffVersions returns one version for each InputKey among the one-off jobs that wait or run.
func (st *Store) OneOffVersions() []*Version {
	return st.oneOffVersions.Firsts(func(v *Version) InputKey { return InputKeyOf(v.Spec, &v.VersionRecord) })
}
