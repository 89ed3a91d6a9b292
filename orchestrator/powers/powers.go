// Package powers finds the services whose powers over the host a change would give away.
//
// A task runs its image, and reads its secrets and volumes. So a member who changes one of these controls the task. That
// member then also controls the volumes that the task writes to, and the tasks that mount those:
//
//	tag web:latest ──▶ shop/web ──writes──▶ volume jobs ──▶ shop/runner, which is privileged
//
// Moving the tag needs the powers of both services.
//
// A task's Unix user is such a power too, but nobody gets it by writing to shared storage, because the modes of the files keep Unix
// users apart there.
//
// A job that has ended is no obstacle, although a retry could start it again. But a change that would have needed its powers
// exposes it, and the scheduler then no longer retries it.
//
//mezzo:pure package
package powers

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/secrets"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/shares"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/wire/grant"
	"mezzo/containerizer/dockerrun"
)

// Holder is a task of a team, or a version of one of its services.
type Holder struct {
	Name string // such as "shop/web"; the versions of a service have the same
	access.Powers
	inputs []access.Input // their Team is empty
	writes []string       // the volumes among inputs that it can change
	// Ended is the ID of a one-off job that only a retry can start again. It is empty for all other holders.
	Ended string
}

// NewHolder describes a task of a team, which has the grant g.
func NewHolder(team string, t *v1.TaskInfo, g *grant.Grant) Holder {
	h := Holder{Name: t.GetName(), Powers: access.Powers{Needs: access.PowersOf("", t, nil), Grant: g}}
	add := func(kind access.InputKind, name string) {
		h.inputs = append(h.inputs, access.Input{Kind: kind, Name: name})
	}
	for _, s := range secrets.All(t) {
		if owner, name := secrets.Split(s.GetReference().GetName(), teams.Principal(team)); teams.Of(owner) == team {
			add(access.SecretInput, name)
		}
	}
	for _, ref := range uploads.Refs(t.GetContainer()) {
		if image, err := uploads.ParseImage(ref); err == nil && uploads.IsImage(ref) && image.Digest == "" {
			add(access.TagInput, image.Name+":"+image.Tag)
			add(access.TagInput, "")
		}
	}
	for _, m := range append(mounts(t.GetContainer()), anonymous(t)...) {
		add(access.VolumeInput, m.Name)
		if !m.ReadOnly {
			h.writes = append(h.writes, m.Name)
		}
	}
	return h
}

// possiblePowers returns the holder's Powers, plus the feature root if it has no image and its grant allows that feature. Only an
// agent knows whether the task's user is as powerful as root there, for example as a member of the group sudo.
func (h *Holder) possiblePowers() access.Powers {
	useHost := func(feature string) access.Need {
		return access.Need{Action: access.UseHost, Object: access.Object{Value: feature}}
	}
	p := h.Powers
	if slices.Contains(p.Needs, useHost(grant.Files)) && p.Grant.Allows(grant.Root) {
		p.Needs = append(slices.Clip(p.Needs), useHost(grant.Root))
	}
	return p
}

// Link returns a holder without powers that joins the names of one volume. A change under any of them reaches the users of all.
func Link(names []string) Holder {
	h := Holder{writes: names}
	for _, name := range names {
		h.inputs = append(h.inputs, access.Input{Kind: access.VolumeInput, Name: name})
	}
	return h
}

// mounts returns the named volumes of a container, in all the forms that an agent accepts.
func mounts(c *v1.ContainerInfo) (all []dockerrun.Volume) {
	seeds := false
	for _, v := range c.GetVolumes() {
		seeds = seeds || v.GetImage() != nil && v.GetMode() != v1.Volume_RO && !uploads.IsDirectory(v)
		name := cmp.Or(v.GetSource().GetDockerVolume().GetName(), v.GetHostPath()) // a volume_driver makes a host path a name
		all = append(all, dockerrun.Volume{Name: name, ReadOnly: v.GetMode() == v1.Volume_RO})
	}
	for _, p := range c.GetDocker().GetParameters() {
		if o, err := dockerrun.Parse([]dockerrun.Parameter{{Key: p.GetKey(), Value: p.GetValue()}}); err == nil { // or no agent runs it
			all = append(all, o.Volumes...)
		}
	}
	for i := range all {
		all[i].ReadOnly = all[i].ReadOnly && !seeds // a bundle can fill a volume that is mounted read-only
	}
	return slices.DeleteFunc(all, func(v dockerrun.Volume) bool { return v.Name == "" || strings.HasPrefix(v.Name, "/") })
}

// anonymous returns a volume that stands for all anonymous volumes of a task's service, if the task keeps them.
func anonymous(t *v1.TaskInfo) []dockerrun.Volume {
	if prefix := labels.Value(t.GetLabels(), labels.KeepVolumes); prefix != "" {
		return []dockerrun.Volume{{Name: prefix + "*"}}
	}
	return nil
}

// WrittenBy is like Written, with the anonymous volumes of a service's task.
func WrittenBy(t *v1.TaskInfo, exists func(volume string) bool) []string {
	names := Written(t.GetContainer(), exists)
	for _, v := range anonymous(t) {
		names = append(names, v.Name)
	}
	return names
}

// HasVolumes reports whether a container mounts a named volume. c may be nil.
func HasVolumes(c *v1.ContainerInfo) bool { return len(mounts(c)) > 0 }

// Written returns the names of the volumes that a new container can change. These include the read-only ones for which
// exists returns false, because an agent fills a new volume from the image of the first container that mounts it.
func Written(c *v1.ContainerInfo, exists func(volume string) bool) (names []string) {
	for _, m := range mounts(c) {
		if !m.ReadOnly || !exists(m.Name) {
			names = append(names, m.Name)
		}
	}
	return names
}

// Index has the holders of one team.
type Index struct {
	byInput map[access.Input][]*Holder // the keys have no Team
	byName  map[string][]*Holder
	// Exposed has the ended jobs that the checks have found exposed, by ID. Each value names the change.
	Exposed map[string]string
}

// NewIndex returns the index of holders, which it keeps.
func NewIndex(holders []Holder) *Index {
	x := &Index{byInput: map[access.Input][]*Holder{}, byName: map[string][]*Holder{}, Exposed: map[string]string{}}
	for i := range holders {
		h := &holders[i]
		if h.Ended == "" {
			x.byName[h.Name] = append(x.byName[h.Name], h)
		}
		for _, in := range h.inputs {
			names := []string{in.Name}
			if in.Kind == access.VolumeInput {
				names = listedAs(in.Name)
			}
			for _, name := range names {
				key := access.Input{Kind: in.Kind, Name: name}
				x.byInput[key] = append(x.byInput[key], h)
			}
		}
	}
	return x
}

// Named returns the holders with a name.
func (x *Index) Named(name string) []*Holder { return x.byName[name] }

// OfProject returns the holders that are versions of a project's services.
func (x *Index) OfProject(project string) (all []*Holder) {
	for _, name := range slices.Sorted(maps.Keys(x.byName)) {
		if strings.HasPrefix(name, project+"/") {
			all = append(all, x.byName[name]...)
		}
	}
	return all
}

// Using returns the holders that run or read an input.
func (x *Index) Using(kind access.InputKind, name string) (all []*Holder) {
	if kind != access.VolumeInput {
		return x.byInput[access.Input{Kind: kind, Name: name}]
	}
	for _, key := range foundAs(name) {
		all = append(all, x.byInput[access.Input{Kind: kind, Name: key}]...)
	}
	return all
}

// Reached returns the controlled holders, and then all others that they reach through volumes. The controlled ones need not be in x.
func (x *Index) Reached(controlled ...*Holder) []*Holder {
	return x.Review(nil, access.Caller{}).reach(controlled, nil)
}

// Review checks the changes of one request. It visits each holder and each volume once, however many changes reach them. So
// it reports a holder only for the first of those changes, and the caller must refuse the whole request after any error.
type Review struct {
	index   *Index
	policy  *access.Policy
	caller  access.Caller
	seen    map[*Holder]bool
	visited map[string]bool // the keys of volumes

	// retries follows the volumes of ended jobs too, and has followsEnded set. All that it has seen is harmless. It may be nil.
	retries      *Review
	followsEnded bool

	// identities finds the holders whose Unix user a change gives away, and has skipsShares set. It may be nil.
	identities  *Review
	skipsShares bool
}

// Review begins the check of a request of c.
func (x *Index) Review(p *access.Policy, c access.Caller) *Review {
	return &Review{index: x, policy: p, caller: c, seen: map[*Holder]bool{}, visited: map[string]bool{}}
}

// withoutShares returns r.identities, and creates it if necessary.
func (r *Review) withoutShares() *Review {
	if r.identities == nil {
		r.identities = r.index.Review(r.policy, r.caller)
		r.identities.skipsShares = true
	}
	return r.identities
}

// reach returns the new holders among the controlled ones, the users of the volumes, and all that those reach.
func (r *Review) reach(controlled []*Holder, volumes []string) (all []*Holder) {
	add := func(holders []*Holder) {
		for _, h := range holders {
			if !r.seen[h] {
				r.seen[h] = true
				all = append(all, h)
			}
		}
	}
	visit := func(volumes []string) {
		for _, volume := range volumes {
			if r.skipsShares && shares.Is(volume) {
				continue
			}
			for _, key := range foundAs(volume) {
				if !r.visited[key] {
					r.visited[key] = true
					add(r.index.byInput[access.Input{Kind: access.VolumeInput, Name: key}])
				}
			}
		}
	}
	add(controlled)
	visit(volumes)
	for i := 0; i < len(all); i++ { // add appends to all
		if all[i].Ended == "" || r.followsEnded {
			visit(all[i].writes)
		}
	}
	return all
}

// Holders returns an errs.Forbidden, with the fix, unless the caller has the powers of all holders that the controlled ones
// reach. what names the change, such as "secret db-password".
func (r *Review) Holders(what string, controlled ...*Holder) error {
	return r.check(what, controlled, nil)
}

// Volume is like Holders for the users of a volume.
func (r *Review) Volume(what, name string) error { return r.check(what, nil, []string{name}) }

func (r *Review) check(what string, controlled []*Holder, volumes []string) error {
	if err := r.refuse(what, r.reach(controlled, volumes), r.policy.LacksPermission); err != nil || r.policy.UnixUser(r.caller) == "" {
		return err
	}
	identities := r.withoutShares()
	return identities.refuse(what, identities.reach(controlled, volumes), r.policy.LacksIdentity)
}

// refuse returns an error for the first of the reached holders for which lacks finds a denial.
func (r *Review) refuse(what string, reached []*Holder, lacks func(access.Caller, access.Powers) (access.Decision, bool)) error {
	h := r.firstExceeding(fmt.Sprintf("%s by %s", what, r.caller), reached, func(h *Holder) bool {
		_, found := lacks(r.caller, h.possiblePowers())
		return found
	})
	if h == nil {
		return nil
	}
	d, _ := lacks(r.caller, h.possiblePowers())
	return fmt.Errorf("%s (%.200s has that host permission, and %s would affect it)%s: %w", d, h.Name, what, d.Fix(), errs.Forbidden)
}

// firstExceeding returns the first of the reached holders that has not ended and has too many powers, or nil. An ended job is exposed
// if it has too many, or if it would reach such a holder after a retry.
func (r *Review) firstExceeding(what string, reached []*Holder, exceeds func(*Holder) bool) *Holder {
	if i := slices.IndexFunc(reached, func(h *Holder) bool { return h.Ended == "" && exceeds(h) }); i >= 0 {
		return reached[i]
	}
	exposed := r.index.Exposed
	isThreat := func(h *Holder) bool { return exposed[h.Ended] == "" && exceeds(h) } // An exposed job never runs again.
	for _, h := range reached {
		if h.Ended != "" && isThreat(h) {
			exposed[h.Ended] = what
		}
	}
	for _, h := range reached {
		if h.Ended == "" || exposed[h.Ended] != "" {
			continue
		}
		if r.retries == nil {
			r.retries = r.index.Review(nil, access.Caller{})
			r.retries.followsEnded, r.retries.skipsShares = true, r.skipsShares
		}
		if slices.ContainsFunc(r.retries.reach([]*Holder{h}, nil), isThreat) {
			exposed[h.Ended] = what
			r.retries = nil
		}
	}
	return nil
}

// Exceeding returns a holder that a writer to some volumes would reach, and whose powers g does not cover. It returns nil if there is
// none. A grant says nothing about low ports, so only one with all other powers covers those.
func (x *Index) Exceeding(g *grant.Grant, volumes []string) *Holder {
	if g.Covers(grant.Everything()) && g.AllowsAllUsers() && g.GetUnixUser() == "" {
		return nil
	}
	exceeds := func(n access.Need) bool {
		return n.Action != access.UseHost || !g.Allows(n.Object.Value) && g.EnclosingPath(n.Object.Value, "/") == ""
	}
	r := x.Review(nil, access.Caller{})
	const what = "the retry of a job with fewer host permissions that writes to a volume"
	if h := r.firstExceeding(what, r.reach(nil, volumes), func(h *Holder) bool {
		return slices.ContainsFunc(h.possiblePowers().Held(), exceeds) || !g.Covers(&grant.Grant{Users: h.Grant.GetUsers()})
	}); h != nil {
		return h
	}
	r = r.withoutShares()
	return r.firstExceeding(what, r.reach(nil, volumes), func(h *Holder) bool { return h.TouchesFiles() && !g.CanActAs(h.Grant) })
}

// CheckInputs is like Review.Holders for the holders that use some inputs.
func (x *Index) CheckInputs(p *access.Policy, c access.Caller, kind access.InputKind, names ...string) error {
	r := x.Review(p, c)
	for _, name := range names {
		what := strings.TrimSpace(fmt.Sprintf("changing the %s %.200s", kind, name))
		var err error
		switch project, _, isVariable := spec.ParseVariableSecret(name); {
		case kind == access.VolumeInput:
			err = r.Volume(what, name)
		case kind == access.SecretInput && isVariable: // the next submission may give it to any service of the project
			err = r.Holders(what, slices.Concat(x.Using(kind, name), x.OfProject(project))...)
		default:
			err = r.Holders(what, x.Using(kind, name)...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
