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
func addPersistentVolumes(p *Plan, t Task) error {
	for i, v := range slices.Concat(t.Volumes, t.GroupVolumes) {
		if i >= len(t.Volumes) && !path.IsAbs(v.Container) {
			continue // see groupMounts
		}
		mountPoint, err := volumeTarget(&p.Spec, v.Container)
		if err != nil {
			return fmt.Errorf("persistent volume at %q: %w", v.Container, err)
		}
		if hasMountAt(p, mountPoint) {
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
	for _, v := range x.GetContainer().GetVolumes() {
		// The DC/OS SDK declares a pod's volumes for the executor and again for each task.
		if slices.ContainsFunc(tasks, func(t *v1.TaskInfo) bool { return !repeats(t, v) }) {
			return unsupported("executor.container.volumes: the executor of a task group has no container: move the volumes to the tasks")
		}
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
	for _, d := range declaredVolumes(ofTasks) {
		p := path.Clean(d.GetVolume().GetContainerPath())
		for _, t := range tasks {
			if !paths[p] && mountsFromParent(t, p) && !hasVolumeAt(t, p) {
				return unsupported("task %q mounts %q, which is a persistent volume of another task: move that volume to executor.resources",
					t.GetTaskId().GetValue(), p)
			}
		}
	}
	return checkPersistence(append(ofTasks, x.GetResources()...))
}

// repeats reports whether t has a volume at the same path as its executor's volume v, and does not look for v
// in the group's sandbox. The sources can't be compared, because each secret has its own placeholder.
func repeats(t *v1.TaskInfo, v *v1.Volume) bool {
	samePath := func(own *v1.Volume) bool { return own.GetContainerPath() == v.GetContainerPath() }
	return slices.ContainsFunc(t.GetContainer().GetVolumes(), samePath) && !mountsFromParent(t, path.Clean(v.GetContainerPath()))
}

// hasVolumeAt reports whether t has a persistent volume with the container path p.
func hasVolumeAt(t *v1.TaskInfo, p string) bool {
	return slices.ContainsFunc(declaredVolumes(t.GetResources()), func(d *v1.Resource_DiskInfo) bool {
		return path.Clean(d.GetVolume().GetContainerPath()) == p
	})
}

// mountsFromParent reports whether t mounts all or a part of the path p of its group's sandbox.
func mountsFromParent(t *v1.TaskInfo, p string) bool {
	return slices.ContainsFunc(t.GetContainer().GetVolumes(), func(v *v1.Volume) bool {
		s := v.GetSource().GetSandboxPath()
		return s.GetType() == v1.Volume_Source_SandboxPath_PARENT && overlap(path.Clean(s.GetPath()), p)
	})
}
