package compose

import (
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/services/spec"
	"mezzo/internal/bundle"
)

// Select narrows r to the named services and all that they depend on. The others become Inactive. Builds keeps what
// the selected services need, so it may name a service that Project lacks.
//
// Errors: errs.NotFound.
func (r *Result) Select(names []string) error {
	p := &r.Project
	selected := map[string]bool{}
	for _, name := range names {
		if slices.Contains(r.Inactive, name) {
			return fmt.Errorf("%s is in a profile; select that with --profile: %w", name, errs.NotFound)
		}
		if p.Service(name) == nil {
			return fmt.Errorf("%s has no service %.70q: %w", strings.Join(r.Files, ", "), name, errs.NotFound)
		}
	}
	images, mounted := map[string]bool{}, map[string]bool{}
	for todo := slices.Clone(names); len(todo) > 0; todo = todo[1:] {
		s := p.Service(todo[0])
		if s == nil || selected[s.Name] { // an optional dependency may be missing
			continue
		}
		selected[s.Name] = true
		images[s.Task.Image.Name] = true
		for _, m := range s.Task.Mounts {
			mounted[m.Source] = true
			mounted[m.Bundle] = true
		}
		for _, d := range s.DependsOn {
			todo = append(todo, d.Service)
		}
	}
	r.Builds = slices.DeleteFunc(r.Builds, func(b Build) bool { return !images[b.Image] })
	r.Bundles = slices.DeleteFunc(r.Bundles, func(a *bundle.Archive) bool { return !mounted[a.Bundle.Digest.String()] })
	r.Notes = slices.DeleteFunc(r.Notes, func(n Note) bool { return n.Service != "" && !selected[n.Service] })
	p.Volumes = slices.DeleteFunc(p.Volumes, func(v spec.Volume) bool { return !mounted[v.Name] })
	p.Services = slices.DeleteFunc(p.Services, func(s spec.Service) bool {
		if !selected[s.Name] {
			r.Inactive = append(r.Inactive, s.Name)
		}
		return !selected[s.Name]
	})
	return nil
}
