package launch

import (
	"fmt"
	"slices"

	"mezzo/access"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/secrets"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/wire/grant"
	"mezzo/containerizer"
)

// setDirectory makes the sandbox a copy of a bundle, and the default working directory.
func (p *Plan) setDirectory(b uploads.Bundle) error {
	if b.Path != "" || p.Spec.Directory != "" {
		return invalid("the sandbox can be a copy of only one whole bundle")
	}
	p.Spec.Directory = b.Digest
	if p.Spec.WorkingDir == "" && p.Spec.Image != "" {
		p.Spec.WorkingDir = containerizer.SandboxPath
	}
	return nil
}

// cacheKeyOf returns containerizer.Spec.CacheKey. Only a one-off job with an image and a directory has a cache.
//
// A member who controls a task can put code into its cache, and so controls all tasks that share the cache. The key therefore
// lists all that a member may need a permission for to control t: the host permissions that it uses, its users, the volumes that it
// can change, and its secrets. The submitter would not do as a key, because other members may enter that submitter's ordinary jobs.
func (p *Plan) cacheKeyOf(t Task) string {
	if p.Spec.Directory == "" || p.Spec.Image == "" || t.GroupSandbox != "" || !labels.IsTrue(t.Info.GetLabels(), labels.OneOff) {
		return ""
	}
	parts := []string{"role " + p.Role}
	powers := access.Powers{Needs: access.PowersOf("", t.Info, nil), Grant: t.Grant} // access.Policy.Lacks compares the same parts
	for _, n := range powers.Held() {
		parts = append(parts, fmt.Sprintf("%s %s", n.Action, n.Object.Value))
	}
	if powers.TouchesFiles() {
		parts = append(parts, "as "+t.Grant.GetUnixUser())
	}
	for _, users := range t.Grant.GetUsers() {
		parts = append(parts, "users "+describePermission(users))
	}
	for _, name := range WritableVolumes(t.Info.GetContainer()) {
		parts = append(parts, "volume "+name)
	}
	for _, v := range t.Volumes {
		parts = append(parts, "volume "+v.Host)
	}
	for _, s := range secrets.All(t.Info) {
		if name := s.GetReference().GetName(); name != "" { // no permission protects a value that came with the task, as with `run -e`
			parts = append(parts, "secret "+name)
		}
	}
	slices.Sort(parts)
	return fmt.Sprintf("%q", slices.Compact(parts))
}

// describePermission returns a text that is the same for two callers only if p allows them the same.
func describePermission(p *grant.Permission) string {
	var denied, allowed []string
	for _, d := range p.GetDenied() {
		denied = append(denied, d.GetObjects()...)
	}
	if !p.GetOthersAllowed() {
		allowed = slices.Sorted(slices.Values(p.GetAllowed()))
	}
	slices.Sort(denied)
	return fmt.Sprintf("%t %q %q", p.GetOthersAllowed(), allowed, denied)
}
