package launch

import (
	"path"
	"slices"
	"strings"

	"mezzo/api/labels"
	"mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/containerizer/dockerrun"
)

// keepVolumes applies the label labels.KeepVolumes. Only the scheduler of services may use it: the masters check which of
// a team's volumes another framework mounts, and don't look for them there.
func (p *Plan) keepVolumes(t Task) error {
	prefix := labels.Value(t.Info.GetLabels(), labels.KeepVolumes)
	if prefix == "" {
		return nil
	}
	if !strings.HasPrefix(t.Framework.GetId().GetValue(), services.FrameworkPrefix) || p.docker == nil || p.NamedDir == "" {
		return invalid("the label %s is only for the tasks of services; use a named volume", labels.KeepVolumes)
	}
	longest := spec.AnonymousName(prefix, strings.Repeat("x", 100))
	if _, replica := spec.AnonymousOwner(longest); dockerrun.CheckVolumeName(longest) != nil || replica == 0 {
		return invalid("the label %s: %.130q does not begin the name of an anonymous volume", labels.KeepVolumes, prefix)
	}
	p.AnonymousPrefix, p.KeepUnwritten = prefix, labels.Value(t.Info.GetLabels(), labels.KeepUnwritten) != ""
	for rest := range strings.FieldsSeq(labels.Value(t.Info.GetLabels(), labels.KeptVolumes)) {
		p.ExistingVolumes = append(p.ExistingVolumes, prefix+rest)
	}
	for i, m := range p.Spec.Mounts {
		p.Spec.Mounts[i].Anonymous = slices.ContainsFunc(p.docker.Volumes, func(v dockerrun.Volume) bool {
			return v.Name == "" && v.HostPath == "" && !v.ReadOnly && path.Clean(v.Target) == m.Target
		})
	}
	return nil
}
