package containerizer

import (
	"context"
	"fmt"
	"os"
	"slices"

	"mezzo/api/mesos/ids"
)

// ExecSockets reads at most so many processes, and so many open files of each, because a command can create any number of both.
const maxExecProcesses, maxExecFiles = 256, 1024

// ExecSockets returns the inodes of the sockets that the processes of Exec, and their descendants, have open in a container. It waits
// for the processes that are just starting.
//
// Errors: those of ctx.
func (c *Containerizer) ExecSockets(ctx context.Context, id ids.ContainerID) (inodes []uint32, err error) {
	var pids []uint32
	for _, entry := range c.execs.list(id) {
		select {
		case <-entry.started:
			pids = append(pids, entry.pid)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	for i := 0; i < min(len(pids), maxExecProcesses); i++ {
		inodes, pids = append(inodes, socketsOf(pids[i])...), append(pids, children(pids[i])...)
	}
	return inodes, nil
}

// socketsOf returns the inodes of the sockets that a process has open. It returns none if the process has ended.
func socketsOf(pid uint32) (inodes []uint32) {
	dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", pid))
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(maxExecFiles) // the process may have ended
	for _, name := range names {
		target, _ := os.Readlink(dir.Name() + "/" + name) // the file may have been closed
		var inode uint32
		if _, err := fmt.Sscanf(target, "socket:[%d]", &inode); err == nil {
			inodes = append(inodes, inode)
		}
	}
	return inodes
}

// HasSockets reports whether each of these sockets is open in a process or in one of its descendants. It has the bounds of ExecSockets.
func HasSockets(pid uint32, inodes []uint32) bool {
	missing, pids := slices.Clone(inodes), []uint32{pid}
	for i := 0; i < min(len(pids), maxExecProcesses) && len(missing) > 0; i++ {
		open := socketsOf(pids[i])
		missing = slices.DeleteFunc(missing, func(inode uint32) bool { return slices.Contains(open, inode) })
		pids = append(pids, children(pids[i])...)
	}
	return len(missing) == 0
}
