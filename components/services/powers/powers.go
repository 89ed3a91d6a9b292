// Package powers finds the services whose powers over the host a change would give away.
//
// A task runs its image, and reads its secrets and volumes. So a member who changes one of these controls the task. That
// member then also controls the volumes that the task writes to, and the tasks that mount those:
//
//	tag web:latest ──▶ shop/web ──writes──▶ volume jobs ──▶ shop/runner, which is privileged
//
// Moving the tag needs the powers of both services.
//
//mezzo:pure package
package powers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/grant"
	"mezzo/api/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/secrets"
	"mezzo/api/teams"
	"mezzo/api/uploads"
	"mezzo/containerizer/dockerrun"
)

// Holder is a task of a team, or a version of one of its services.
type Holder struct {
	Name string // such as "shop/web"; the versions of a service have the same
	access.Powers
	inputs []access.Input // their Team is empty
	writes []string       // the volumes among inputs that it can change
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

// mounts returns the named volumes of a container, in all the forms that an agent accepts.
func mounts(c *v1.ContainerInfo) (all []dockerrun.Volume) {
	seeds := false
	for _, v := range c.GetVolumes() {
		seeds = seeds || v.GetImage() != nil && v.GetMode() != v1.Volume_RO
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
}

// NewIndex returns the index of holders, which it keeps.
func NewIndex(holders []Holder) *Index {
	x := &Index{byInput: map[access.Input][]*Holder{}, byName: map[string][]*Holder{}}
	for i := range holders {
		h := &holders[i]
		x.byName[h.Name] = append(x.byName[h.Name], h)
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
	return x.reach(map[*Holder]bool{}, map[string]bool{}, controlled)
}

// reach is like Reached, but skips the holders and the volumes that earlier calls have added to seen and visited.
func (x *Index) reach(seen map[*Holder]bool, visited map[string]bool, controlled []*Holder) (all []*Holder) {
	add := func(holders []*Holder) {
		for _, h := range holders {
			if !seen[h] {
				seen[h] = true
				all = append(all, h)
			}
		}
	}
	add(controlled)
	for i := 0; i < len(all); i++ { // add appends to all
		for _, volume := range all[i].writes {
			for _, key := range foundAs(volume) {
				if !visited[key] {
					visited[key] = true
					add(x.byInput[access.Input{Kind: access.VolumeInput, Name: key}])
				}
			}
		}
	}
	return all
}

// Check returns an errs.Forbidden, with the fix, unless c has the powers of all holders that the controlled ones reach. what
// names the change, such as "secret db-password".
func (x *Index) Check(p *access.Policy, c access.Caller, what string, controlled ...*Holder) error {
	return check(p, c, what, x.Reached(controlled...))
}

// CheckInputs is like Check for the holders that use some inputs. It visits each holder once, however many inputs reach it.
func (x *Index) CheckInputs(p *access.Policy, c access.Caller, kind access.InputKind, names ...string) error {
	seen, visited := map[*Holder]bool{}, map[string]bool{}
	for _, name := range names {
		what := strings.TrimSpace(fmt.Sprintf("changing the %s %.200s", kind, name))
		if err := check(p, c, what, x.reach(seen, visited, x.Using(kind, name))); err != nil {
			return err
		}
	}
	return nil
}

func check(p *access.Policy, c access.Caller, what string, reached []*Holder) error {
	for _, h := range reached {
		if d, lacks := p.Lacks(c, h.Powers); lacks {
			return fmt.Errorf("%s (%.200s has that power, and %s would affect it)%s: %w", d, h.Name, what, d.Fix(), errs.Forbidden)
		}
	}
	return nil
}
