package containerizer

import (
	"context"

	"mezzo/api/ids"
)

// InterceptStart makes c call start instead of asking containerd to start a container. start
// receives the path of the FIFO on which the container's process waits. Passing nil restores the
// normal behavior.
func (c *Containerizer) InterceptStart(start func(pipe string) error) {
	if i, ok := c.engine.(*interceptor); ok {
		c.engine = i.containerdEngine
	}
	if start != nil {
		c.engine = &interceptor{c.engine.(*containerdEngine), start}
	}
}

// interceptor is the real engine with its start method replaced.
type interceptor struct {
	*containerdEngine
	startFunc func(pipe string) error
}

func (i *interceptor) start(_ context.Context, id ids.ContainerID) error {
	return i.startFunc(i.startPipe(id))
}

// StagingDirOf returns the directory in which a container's mount sources are bind-mounted during its launch.
func (c *Containerizer) StagingDirOf(id ids.ContainerID) string { return string(c.cfg.stagingDir(id)) }

// LeaveStagedMounts bind-mounts dirs in a container's staging directory and leaves them there, like an agent
// that is killed during a launch.
func (c *Containerizer) LeaveStagedMounts(id ids.ContainerID, dirs ...string) error {
	var all sources
	defer func() { all.close() }()
	for _, dir := range dirs {
		f, err := openSource(dir, "/none") // a dummy sandbox, so that dir counts as a host path
		if err != nil {
			return err
		}
		all = append(all, source{File: f, parent: -1}) // -1: not mounted inside another source
	}
	return c.cfg.stagingDir(id).bind(all)
}
