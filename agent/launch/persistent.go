package launch

import (
	"fmt"
	"path"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/containerizer"
)

// mountAt returns the mount of a persistent volume. Its first user becomes its owner, unless it is shared,
// because the tasks of a shared volume may run as different users.
func (v Volume) mountAt(target string) containerizer.Mount {
	return containerizer.Mount{Source: v.Host, Target: target, ReadOnly: v.ReadOnly, Chown: !v.Shared, Persistent: true}
}

// addPersistentVolumes adds the persistent volumes of t to the mounts, and those of its group that have an
// absolute path.
func (p *Plan) addPersistentVolumes(t Task) error {
	for i, v := range slices.Concat(t.Volumes, t.GroupVolumes) {
		if i >= len(t.Volumes) && !path.IsAbs(v.Container) {
			continue // see groupMounts
		}
		mountPoint, err := volumeTarget(&p.Spec, v.Container)
		if err != nil {
			return fmt.Errorf("persistent volume at %q: %w", v.Container, err)
		}
		if p.hasMountAt(mountPoint) {
			return invalid("persistent volume at %q: duplicate mount point", v.Container)
		}
		p.Spec.Mounts = append(p.Spec.Mounts, v.mountAt(mountPoint))
	}
	return nil
}

// groupMounts returns the persistent volumes that t finds in the sandbox of its group, through a volume of
// the type PARENT. As in Mesos, these are the executor's volumes and its own.
func groupMounts(t Task) (mounts []containerizer.Mount) {
	for _, v := range slices.Concat(t.GroupVolumes, t.Volumes) {
		if t.GroupSandbox != "" && !path.IsAbs(v.Container) {
			mounts = append(mounts, v.mountAt(path.Join(t.GroupSandbox, v.Container)))
		}
	}
	return mounts
}

// declaredVolumes returns the disks among resources that are meant to be mounted.
func declaredVolumes(resources []*v1.Resource) (disks []*v1.Resource_DiskInfo) {
	for _, r := range resources {
		if d := r.GetDisk(); d.GetPersistence() != nil || d.GetVolume() != nil {
			disks = append(disks, d)
		}
	}
	return disks
}

// checkPersistence rejects disk that has a mount point but is no persistent volume, as Mesos does.
func checkPersistence(resources []*v1.Resource) error {
	for _, d := range declaredVolumes(resources) {
		if d.GetPersistence() == nil {
			return invalid("resources: the disk at %q has no persistence: create a persistent volume on it first", d.GetVolume().GetContainerPath())
		}
	}
	return nil
}

// hasDisk reports whether resources contain the volume d, at the same path and with the same mode.
func hasDisk(resources []*v1.Resource, d *v1.Resource_DiskInfo) bool {
	return slices.ContainsFunc(resources, func(r *v1.Resource) bool { return proto.Equal(r.GetDisk(), d) })
}

// CheckVolumes returns an error if a task or its custom executor declares a volume that would not be
// mounted. The mounts of an executor's container never change, so a volume of one of its tasks would stay
// mounted after the master has given it to another task.
func CheckVolumes(t *v1.TaskInfo) error {
	x := t.GetExecutor()
	for _, d := range declaredVolumes(t.GetResources()) {
		if x != nil && !hasDisk(x.GetResources(), d) { // both can have a shared volume
			return unsupported("persistent volume %q can't be mounted for a task of a custom executor: move it to executor.resources",
				d.GetPersistence().GetId())
		}
	}
	return checkPersistence(slices.Concat(t.GetResources(), x.GetResources()))
}

// CheckGroupVolumes is CheckVolumes for a task group. tasks are all tasks of the executor x.
func CheckGroupVolumes(x *v1.ExecutorInfo, tasks []*v1.TaskInfo) error {
	// The DC/OS SDK declares a pod's volumes for the executor and again for each task.
	if slices.ContainsFunc(tasks, func(t *v1.TaskInfo) bool { return !repeats(t, x.GetContainer().GetVolumes()) }) {
		return unsupported("executor.container.volumes: the executor of a task group has no container: move the volumes to the tasks")
	}
	paths := make(map[string]bool)
	for _, d := range declaredVolumes(x.GetResources()) {
		p := path.Clean(d.GetVolume().GetContainerPath())
		if paths[p] || p == "." || hasDotDot(p) {
			return invalid("executor.resources: persistent volume %q needs a container_path of its own, without ..", d.GetPersistence().GetId())
		}
		paths[p] = true
	}
	var ofTasks []*v1.Resource
	for _, t := range tasks {
		ofTasks = append(ofTasks, t.GetResources()...)
	}
	var private pathSet // the persistent volumes of tasks
	for _, d := range declaredVolumes(ofTasks) {
		if p := path.Clean(d.GetVolume().GetContainerPath()); !paths[p] {
			private.add(p)
		}
	}
	for _, t := range tasks {
		if p, found := foreignVolume(t, &private); found {
			return unsupported("task %q mounts %q, which is a persistent volume of another task: move that volume to executor.resources",
				t.GetTaskId().GetValue(), p)
		}
	}
	return checkPersistence(append(ofTasks, x.GetResources()...))
}

// repeats reports whether t has a volume at the path of each of its executor's volumes, and does not look for any of them
// in the group's sandbox. The sources can't be compared, because each secret has its own placeholder.
func repeats(t *v1.TaskInfo, ofExecutor []*v1.Volume) bool {
	if len(ofExecutor) == 0 {
		return true
	}
	own := map[string]bool{}
	for _, v := range t.GetContainer().GetVolumes() {
		own[v.GetContainerPath()] = true
	}
	var fromParent pathSet
	for _, p := range parentPaths(t) {
		fromParent.add(p)
	}
	return !slices.ContainsFunc(ofExecutor, func(v *v1.Volume) bool {
		return !own[v.GetContainerPath()] || len(fromParent.overlapping(path.Clean(v.GetContainerPath()))) > 0
	})
}

// foreignVolume returns a path in volumes that t mounts, fully or in part, although the volume belongs to another task.
func foreignVolume(t *v1.TaskInfo, volumes *pathSet) (_ string, found bool) {
	own := map[string]bool{}
	for _, d := range declaredVolumes(t.GetResources()) {
		own[path.Clean(d.GetVolume().GetContainerPath())] = true
	}
	for _, mounted := range parentPaths(t) {
		for _, p := range volumes.overlapping(mounted) {
			if !own[p] {
				return p, true
			}
		}
	}
	return "", false
}

// parentPaths returns the paths in its group's sandbox that t mounts.
func parentPaths(t *v1.TaskInfo) (all []string) {
	for _, v := range t.GetContainer().GetVolumes() {
		if s := v.GetSource().GetSandboxPath(); s.GetType() == v1.Volume_Source_SandboxPath_PARENT {
			all = append(all, path.Clean(s.GetPath()))
		}
	}
	return all
}

// pathSet finds overlapping clean paths without comparing each pair. The zero value is empty.
type pathSet struct {
	has   map[string]bool
	below map[string][]string // the paths of the set, by each directory above them
}

func (s *pathSet) add(p string) {
	if s.has == nil {
		s.has, s.below = map[string]bool{}, map[string][]string{}
	}
	if s.has[p] {
		return
	}
	s.has[p] = true
	for _, dir := range dirsAbove(p) {
		s.below[dir] = append(s.below[dir], p)
	}
}

// overlapping returns the paths of s that equal p, contain it, or are below it.
func (s *pathSet) overlapping(p string) []string {
	if s.has == nil {
		return nil
	}
	found := slices.DeleteFunc(append(dirsAbove(p), p), func(dir string) bool { return !s.has[dir] })
	return append(found, s.below[p]...)
}

// dirsAbove returns the directories that the clean path p names before its last part: "a" and "a/b" for "a/b/c".
func dirsAbove(p string) (all []string) {
	for i := 1; i < len(p); i++ {
		if p[i] == '/' {
			all = append(all, p[:i])
		}
	}
	return all
}
