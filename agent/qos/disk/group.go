package disk

// The tasks of a task group share directories in the group's sandbox, and the volumes of the group's executor. The Manager can't tell
// which task writes there. So the group is a Target of its own, which covers those files and the containers nested directly in the
// group.
//
// The group's reservation is its executor's disk resource. The group has no limit, because Mesos lets the shared files use the tasks'
// disk resources too. The Manager kills a group only for preallocation (takeback.go). When it freezes a group, it also freezes the
// group's tasks.

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"mezzo/agent/qos/disk/space"
	"mezzo/agent/workdir"
)

// measuredDirs returns the directories of a target that are not volumes. For a group, it omits the sandboxes of the tasks.
func (t Target) measuredDirs() ([]string, error) {
	if !t.IsGroup {
		return t.Dirs, nil
	}
	children, err := os.ReadDir(t.Dirs[0]) // no container can write to this directory itself
	var dirs []string
	for _, child := range children {
		if child.Name() != workdir.Tasks {
			dirs = append(dirs, filepath.Join(t.Dirs[0], child.Name()))
		}
	}
	return append(dirs, t.Dirs[1:]...), err
}

// whyFrozen returns the message for the status of a frozen task.
func (m *Manager) whyFrozen(e *entry) string {
	group := m.find(e.Group)
	if group == nil || m.decision.States[e.Container] == space.Frozen {
		return frozenMessage(e, m.decision)
	}
	cause := *group
	cause.forShare = e.forShare
	if group.IsCache {
		return frozenMessage(&cause, m.decision) + ". These are the files in $MEZZO_CACHE, which it shares with other jobs"
	}
	return frozenMessage(&cause, m.decision) + ". These are the files that its task group shares, and the size of the group's executor"
}

// ensureGroupProject returns the project of a group's sandbox, and puts the directories that the container shares into it.
func (m *Manager) ensureGroupProject(c NewContainer, tenant string) (space.Project, error) {
	id, err := m.ensureProject(c.GroupSandbox, 0, tenant, tenant != "")
	if err != nil {
		return 0, err
	}
	for _, name := range c.SharedDirs { // this launch may have created the directory while another launch gave the group its project
		// A deeper directory gets the project of the topmost one. Its own path may contain a task's symlink.
		top, _, _ := strings.Cut(name, "/")
		dir := filepath.Join(c.GroupSandbox, top)
		_, assignErr := m.assignOnce(dir, 0, func() (space.Project, error) { return id, m.cfg.Projects.Assign(dir, id) })
		err = errors.Join(err, assignErr)
	}
	return id, err
}
