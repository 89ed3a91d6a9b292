package launch

import (
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources"
	"mezzo/containerizer"
)

// keptOutputOf returns how much output a job keeps, or nil for a task whose log is rotated.
//
// The client of a foreground run gets all output through its stream. If such a job has a disk size, a second copy must not use that up.
func keptOutputOf(t Task) *containerizer.KeepOutput {
	r, _ := resources.FromProto(t.Info.GetResources()) // Limits has checked them
	diskBytes := r.DiskBytes() - r.Volumes().DiskBytes()
	if !labels.IsJob(t.Info.GetLabels()) || diskBytes > 0 && streamOf(t) != nil {
		return nil
	}
	return &containerizer.KeepOutput{DiskBytes: diskBytes}
}
