package cli

import (
	"fmt"
	"path"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// A task of `mezzo run` with an image is a DOCKER container, so that the agent combines its
// arguments with the image's entry point as `docker run` does.

// sandboxInContainer is where a container with an image sees its sandbox.
const sandboxInContainer = "/mnt/mesos/sandbox"

// imageFlags lists the flags that make sense only with an image.
var imageFlags = []string{"entrypoint", "pull", "userns", "workdir"}

// imageOptions is the part of a taskSpec that applies only to a task with an image.
type imageOptions struct {
	entrypoint    *string // --entrypoint; nil: the image's
	pull, workdir string  // --pull and --workdir
	userns        string  // --userns; the agent validates it
	inSandbox     bool    // start in the sandbox instead of /, if the image has no WORKDIR
}

// checkImageFlags validates --pull and --workdir.
func (s *taskSpec) checkImageFlags() error {
	if s.pull != "missing" && s.pull != "always" {
		return fmt.Errorf("--pull %q: want missing or always", s.pull)
	}
	if s.workdir != "" && !path.IsAbs(s.workdir) {
		return fmt.Errorf("--workdir %q: want an absolute path", s.workdir)
	}
	return nil
}

// container returns the task's ContainerInfo, or nil if it has no image, volume or terminal.
func (s *taskSpec) container(volumes []*v1.Volume) *v1.ContainerInfo {
	if s.image == "" && len(volumes) == 0 && s.window == nil {
		return nil
	}
	c := &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), Volumes: volumes, TtyInfo: s.window}
	if s.image == "" {
		return c
	}
	c.Type = v1.ContainerInfo_DOCKER.Enum()
	c.Docker = &v1.ContainerInfo_DockerInfo{Image: &s.image, Parameters: s.dockerParameters()}
	if s.pull == "always" {
		c.Docker.ForcePullImage = proto.Bool(true)
	}
	if s.pullSecret != "" { // DockerInfo has no field for a login, so agents read this one for both types
		login := &v1.Secret{Type: v1.Secret_REFERENCE.Enum(), Reference: &v1.Secret_Reference{Name: &s.pullSecret}}
		c.Mesos = &v1.ContainerInfo_MesosInfo{Image: &v1.Image{
			Type: v1.Image_DOCKER.Enum(), Docker: &v1.Image_Docker{Name: &s.image, Config: login},
		}}
	}
	return c
}

// dockerParameters returns the options of the task's DOCKER container. docs/docker.md lists them.
func (s *taskSpec) dockerParameters() (all []*v1.Parameter) {
	add := func(key, value string) { all = append(all, &v1.Parameter{Key: &key, Value: &value}) }
	if s.entrypoint != nil {
		add("entrypoint", *s.entrypoint)
	}
	if s.workdir != "" {
		add("workdir", s.workdir)
	}
	if s.userns != "" {
		add("userns", s.userns)
	}
	if s.inSandbox {
		add("default-workdir", sandboxInContainer)
	}
	for _, word := range s.stdinWrapper() {
		add("wrapper", word)
	}
	return all
}
