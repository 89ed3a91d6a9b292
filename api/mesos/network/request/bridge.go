package request

import (
	"slices"

	v1 "mezzo/api/mesos/v1"
)

// MesosBridge is the CNI network that Mesos clusters have by convention, for tasks that only need an address and port mappings.
// Marathon names it for its mode container/bridge. On an agent without such a CNI network, it means Default.
const MesosBridge = "mesos-bridge"

// ReplaceMesosBridge changes a launch that joins the CNI network MesosBridge, so that it joins Default instead. executor is as
// in OfTask.
//
// It leaves an invalid launch unchanged. Permissions are checked before the replacement, and only for valid launches, so the
// replacement must not make a launch valid. For example, a published port needs a permission, and is invalid in a CNI network.
func ReplaceMesosBridge(executor *v1.ExecutorInfo, tasks []*v1.TaskInfo) {
	isInvalid := func(t *v1.TaskInfo) bool {
		_, err := OfTask(t, executor)
		return err != nil
	}
	containers := []*v1.ContainerInfo{executor.GetContainer()}
	if executor == nil {
		for _, t := range tasks {
			containers = append(containers, t.GetContainer())
		}
	}
	for _, c := range containers {
		if info := mesosBridgeOf(c); info != nil && !slices.ContainsFunc(tasks, isInvalid) {
			info.Name = new(Default)
		}
	}
}

// mesosBridgeOf returns the NetworkInfo with which c joins MesosBridge, or nil. A DOCKER container may have one that does not count.
func mesosBridgeOf(c *v1.ContainerInfo) *v1.NetworkInfo {
	r, _ := OfContainer(c) // an invalid container joins no network
	for _, n := range r.CNI {
		if n.Name == MesosBridge {
			return n.Info
		}
	}
	return nil
}
