// Package history keeps the objects of one namespace, and their recent changes.
//
// Each change is a Revision with the next number, and has the whole object. The numbers are Kubernetes's resource versions. The
// shell saves each revision once, as one variable of the log. So a new leader has the same changes, and a watch can go on.
//
//	number    4       5       6       7
//	object    a       b       a       b deleted
//	              ▲ floor
//
// A watch can begin at the floor or later. Here revision 4 stays although it is below the floor, because a watch needs to know
// whether it had selected the object a before revision 6. The history forgets revision 4 when the floor reaches 6, and revisions
// 5 and 7 when the floor reaches 7.
//
//mezzo:pure package
package history

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"mezzo/orchestrator/pods/object"
)

// A history keeps changes until there are too many, or they are too large or too old.
const (
	MaxChanges     = 2000
	maxChangeBytes = 16 << 20
	MaxAge         = 15 * time.Minute
)

// Revision is one version of an object. It never changes once a History has it. Its JSON is a stored format.
type Revision struct {
	Number  uint64         `json:"number"`
	At      time.Time      `json:"at"`
	Deleted bool           `json:"deleted,omitempty"` // Object is the last state of an object that is gone
	Object  *object.Object `json:"object"`
	Launch  Launch         `json:"launch,omitzero"` // of a pod; a config map has only ByMember, ByDriver and Driver

	Text []byte `json:"-"` // the JSON of Object
}

// Launch is the server's own record of how a pod starts. Clients don't see it.
type Launch struct {
	Creator Creator `json:"creator"`
	// ByDriver is set if the creator has used a driver's token. Such a pod gets no token, which could outlive that driver.
	// For a config map, it is set if a driver's token has ever written the data.
	ByDriver bool `json:"by_driver,omitempty"`
	// ByMember is set for a config map that no driver's token has created.
	ByMember bool `json:"by_member,omitempty"`
	// Driver is the UID of that driver. It is empty if several drivers have written the config map.
	Driver string `json:"driver,omitempty"`
	// DriverJob is the ID of the job of that driver, for a pod.
	DriverJob string `json:"driver_job,omitempty"`
	// Claims has the pod's claims by their names, as they were when the pod was created.
	Claims map[string]object.Binding `json:"claims,omitempty"`
	// Attempted is saved before each submission of the pod's job. Submitted is set once the job is known to exist.
	Attempted time.Time `json:"attempted,omitzero"`
	Submitted bool      `json:"submitted,omitempty"`
	Agent     string    `json:"agent,omitempty"`      // the ID of its job's agent
	Framework string    `json:"framework,omitempty"`  // the ID of its job's framework
	Services  []string  `json:"services,omitempty"`   // the services whose names are aliases of the job
	TokenHash []byte    `json:"token_hash,omitempty"` // SHA-256; nil if the pod has no token
}

// Creator is the caller with whose permissions a pod starts. The fields are those of access.Caller.
type Creator struct {
	Principal  string `json:"principal,omitempty"`
	Level      string `json:"level,omitempty"`
	Generation uint64 `json:"generation,omitempty"`
	Session    string `json:"session,omitempty"`
	Local      bool   `json:"local,omitempty"`
	User       string `json:"user,omitempty"`
}

// Edit returns a copy of r, for its next version. The caller may set the fields of the copy's Object, but must not change
// their maps and lists.
func (r *Revision) Edit() *Revision {
	return &Revision{Object: new(*r.Object), Launch: r.Launch}
}

// needsClaims names a placeholder mount, which is part of the stored format: each pod with claims that has no job yet is stored with it
// as its last mount. Each reader removes that pod's last mount without looking at it, so Stored must keep adding the placeholder.
const needsClaims = "placeholder for claims"

// editMounts replaces the mounts of r's pod with a changed copy, if the log has needsClaims for r.
func (r *Revision) editMounts(edit func([]object.Mount) []object.Mount) {
	if len(r.Launch.Claims) > 0 && !r.Launch.Submitted {
		r.Object = new(*r.Object)
		c := r.Object.Spec.Containers[0]
		c.Mounts = edit(slices.Clone(c.Mounts))
		r.Object.Spec.Containers = []object.Container{c}
	}
}

// Stored returns r as the log keeps it. Pass it to New after decoding it.
func (r *Revision) Stored() []byte {
	stored := *r
	stored.editMounts(func(all []object.Mount) []object.Mount { return append(all, object.Mount{Name: needsClaims}) })
	return object.Encode(stored)
}

// Change is a revision with the previous one of its object.
type Change struct {
	Before *Revision // nil if the object is new
	After  *Revision
	left   []byte // the text for the watches that select Before, but not After; all share it
}

// Event returns the type and the object of the event that a watch with a selector gets, or "" if it gets none.
func (c Change) Event(s object.Selector) (string, []byte) {
	was, is := c.Before != nil && s.Matches(c.Before.Object), !c.After.Deleted && s.Matches(c.After.Object)
	switch {
	case is && was:
		return "MODIFIED", c.After.Text
	case is:
		return "ADDED", c.After.Text
	case !was:
		return "", nil
	case c.After.Deleted:
		return "DELETED", c.After.Text
	}
	return "DELETED", c.left
}

// History is the state of one namespace.
type History struct {
	floor   uint64   // at least 1, because the resource version 0 means "any"
	changes []Change // those with the numbers from floor+1 on
	objects map[object.Key]*Revision
	// numbered has the revisions in objects and in changes.
	numbered map[uint64]*Revision

	objectBytes, pastBytes int // of the texts in objects, and of those of other revisions that are kept
}

// New returns the history with a saved floor, or 0, and all saved revisions.
func New(floor uint64, saved []*Revision) *History {
	h := &History{floor: max(floor, 1), objects: map[object.Key]*Revision{}, numbered: map[uint64]*Revision{}}
	slices.SortFunc(saved, func(a, b *Revision) int { return cmp.Compare(a.Number, b.Number) })
	for _, r := range saved {
		r.editMounts(func(all []object.Mount) []object.Mount { return all[:len(all)-1] })
		r.Text = object.Encode(r.Object)
		h.add(r)
	}
	return h
}

func (h *History) add(r *Revision) {
	c := Change{Before: h.objects[r.Object.Key()], After: r}
	if c.Before != nil && !r.Deleted && !object.SelectedAlike(c.Before.Object, r.Object) {
		left := *c.Before.Object // as in Kubernetes, the watch gets the last state that it selects
		left.Metadata.ResourceVersion = r.Object.Metadata.ResourceVersion
		c.left = object.Encode(left)
	}
	h.numbered[r.Number] = r
	if r.Number > h.floor {
		h.changes = append(h.changes, c)
	}
	h.pastBytes += c.pastBytes()
	if c.Before != nil {
		h.objectBytes -= len(c.Before.Text)
	}
	if r.Deleted {
		delete(h.objects, r.Object.Key())
		return
	}
	h.objects[r.Object.Key()] = r
	h.objectBytes += len(r.Text)
}

// obsolete returns the revisions that nothing needs once the floor has reached c.
func (c Change) obsolete() (all []*Revision) {
	if c.Before != nil {
		all = append(all, c.Before)
	}
	if c.After.Deleted {
		all = append(all, c.After)
	}
	return all
}

func (c Change) pastBytes() (n int) {
	for _, r := range c.obsolete() {
		n += len(r.Text)
	}
	return n
}

// Last returns the number of the latest change, or the floor.
func (h *History) Last() uint64 { return h.floor + uint64(len(h.changes)) }

// Size returns the number of objects, the bytes of their JSON, and those of the past revisions.
func (h *History) Size() (objects, bytes, pastBytes int) {
	return len(h.objects), h.objectBytes, h.pastBytes
}

// Get returns the current revision of an object, or nil.
func (h *History) Get(k object.Key) *Revision { return h.objects[k] }

// Numbered returns the revision with a number, or nil if the history has forgotten it.
func (h *History) Numbered(number uint64) *Revision { return h.numbered[number] }

// List returns the current revisions of the selected objects of a kind, by name.
func (h *History) List(kind object.Kind, s object.Selector) (all []*Revision) {
	for k, r := range h.objects {
		if k.Kind == kind && s.Matches(r.Object) {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b *Revision) int { return cmp.Compare(a.Object.Metadata.Name, b.Object.Metadata.Name) })
	return all
}

// IsOrphan reports whether o has owners, and all of them are gone.
func (h *History) IsOrphan(o *object.Object) bool {
	return len(o.Metadata.Owners) > 0 && !slices.ContainsFunc(o.Metadata.Owners, func(owner object.Owner) bool {
		r := h.objects[object.Key{Kind: owner.Kind, Name: owner.Name}]
		return r != nil && r.Object.Metadata.UID == owner.UID
	})
}

// Orphans returns the keys of all objects for which IsOrphan is true.
func (h *History) Orphans() (all []object.Key) {
	for k, r := range h.objects {
		if h.IsOrphan(r.Object) {
			all = append(all, k)
		}
	}
	slices.SortFunc(all, func(a, b object.Key) int { return cmp.Compare(h.objects[a].Number, h.objects[b].Number) })
	return all
}

// After returns the change that follows a number; its After is nil if there is none yet. ok is false if the history has
// forgotten that change, or has not reached the number, as after a restore.
func (h *History) After(number uint64) (c Change, ok bool) {
	if number < h.floor || number >= h.Last() {
		return Change{}, number == h.Last()
	}
	return h.changes[number-h.floor], true
}

// Step is one update of a History. The caller saves it in one transaction, and then passes it to Apply.
type Step struct {
	Add    *Revision // may be nil
	Floor  uint64
	Forget []uint64 // the numbers of revisions
}

// Plan returns the step that adds next, unless that is nil, and forgets old changes. It gives next its number.
func (h *History) Plan(now time.Time, next *Revision) Step {
	s := Step{Add: next, Floor: h.floor}
	if next != nil {
		next.Number, next.At = h.Last()+1, now
		next.Object.Metadata.ResourceVersion = strconv.FormatUint(next.Number, 10)
		next.Text = object.Encode(next.Object)
	}
	bytes := h.pastBytes
	for i, c := range h.changes {
		if len(h.changes)-i < MaxChanges && bytes <= maxChangeBytes && now.Sub(c.After.At) < MaxAge {
			break
		}
		s.Floor++
		bytes -= c.pastBytes()
		for _, r := range c.obsolete() {
			s.Forget = append(s.Forget, r.Number)
		}
	}
	return s
}

// Apply performs the step that Plan has returned last.
func (h *History) Apply(s Step) {
	for ; h.floor < s.Floor; h.floor++ {
		h.pastBytes -= h.changes[0].pastBytes()
		h.changes[0] = Change{}
		h.changes = h.changes[1:]
	}
	for _, number := range s.Forget {
		delete(h.numbered, number)
	}
	if s.Add != nil {
		h.add(s.Add)
	}
}

// Floor returns the oldest number from which a watch can begin.
func (h *History) Floor() uint64 { return h.floor }
