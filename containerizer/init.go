package containerizer

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"mezzo/api/mesos/ids"
	"mezzo/containerizer/imagescan"
	"mezzo/containerizer/tinyinit"
)

// Where a container sees its initDir, and the init in it. /dev is a new tmpfs in every container, so
// the mount leaves no trace in the image, and no volume can cover it.
const (
	initMount = "/dev/.mezzo"
	initPath  = initMount + "/init"
)

// initVariable switches the init on or off. Unlike a field of the API, a variable can be set by every
// framework, and by an image. `mezzo run --init` sets it too.
const initVariable = "MEZZO_CONTAINER_INIT"

// Values of labelInit. With both, extra processes run under an init.
const (
	initFirst     = "first" // the init is PID 1
	initExecsOnly = "execs" // the command is PID 1
)

// initMode returns the value of labelInit for a container whose command is p. programs are those of
// its image that have file capabilities.
func initMode(s *Spec, p *specs.Process, programs []imagescan.Program) (mode string, err error) {
	wanted := !tinyinit.IsInit(p.Args[len(s.Wrapper):]) && !usesFileCapabilities(p, programs)
	for _, kv := range p.Env {
		if value, ok := strings.CutPrefix(kv, initVariable+"="); ok {
			if wanted, err = strconv.ParseBool(value); err != nil {
				return "", invalid("the variable %s must be true or false, got %.40q", initVariable, value)
			}
		}
	}
	if s.Init != nil {
		wanted = *s.Init
	}
	if wanted {
		return initFirst, nil
	}
	return initExecsOnly, nil
}

// initDir is the directory on the host that holds a container's own copy of the init, and the
// lifelines of its extra processes (see package tinyinit). The container sees it read-only.
type initDir string

func (c *Config) initDir(id ids.ContainerID) initDir {
	return initDir(filepath.Join(c.StateDir, initsDir, string(id)))
}

// withInit returns a copy of the container's spec that mounts its initDir from the staging directory and,
// in the mode initFirst, runs the command under the init.
func withInit(ctr createRequest) *specs.Spec {
	spec := *ctr.spec
	spec.Mounts = append(slices.Clip(spec.Mounts), bindAsIs(stagedInit(ctr.staging), initMount))
	if ctr.labels[labelInit] == initFirst {
		spec.Process = underInit(spec.Process, "", true /* mayGetInput */)
	}
	return &spec
}

// install writes the init for the command p to d.
func (d initDir) install(p *specs.Process) error {
	if err := d.write(tinyinit.Executable(initNeedsKill(p))); err != nil {
		return fmt.Errorf("write the container's init: %w", classify(err))
	}
	return nil
}

// upgrade replaces the init in d if an earlier release has written it, so that it suits the process p. An init that already runs is
// not affected.
func (d initDir) upgrade(p *specs.Process) error {
	present, err := os.ReadFile(d.executable())
	if wanted := tinyinit.Upgraded(present, initNeedsKill(p)); err == nil && !bytes.Equal(present, wanted) {
		return d.write(wanted)
	}
	return err
}

func (d initDir) executable() string { return filepath.Join(string(d), filepath.Base(initPath)) }

// write creates d with the executable in it. All users can run it, whatever the agent's umask is.
func (d initDir) write(executable []byte) error {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	temporary := d.executable() + "-" + rand.Text()
	// A process that the agent forked now would inherit the open file, and cause "text file busy".
	syscall.ForkLock.RLock()
	err := os.WriteFile(temporary, executable, 0o700)
	syscall.ForkLock.RUnlock()
	if err == nil {
		err = errors.Join(os.Chmod(temporary, 0o555), os.Chmod(string(d), 0o755))
	}
	if err == nil {
		err = os.Rename(temporary, d.executable())
	}
	if err != nil {
		_ = os.Remove(temporary) // it may not exist
	}
	return err
}

func stagedInit(staging stagingDir) string { return filepath.Join(string(staging), "init") }

// stage mounts d in the staging directory. The init can run there even if the work_dir is mounted noexec.
func (d initDir) stage(staging stagingDir) error {
	if err := os.MkdirAll(string(staging), 0o700); err != nil {
		return err
	}
	return bindDir(string(d), stagedInit(staging), unix.MountAttr{
		Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV, Attr_clr: unix.MOUNT_ATTR_NOEXEC,
	}, nil)
}

// removeLeftovers removes the lifelines and the tool that an earlier agent process left. It ignores errors,
// because d is removed with its container anyway.
func (d initDir) removeLeftovers() {
	_ = os.Remove(d.tool())
	entries, _ := os.ReadDir(string(d))
	for _, e := range entries {
		if e.Type() == os.ModeNamedPipe {
			_ = os.Remove(filepath.Join(string(d), e.Name()))
		}
	}
}

// underInit returns a copy of p that runs under the init. lifeline is a path in the container, or
// empty for PID 1. With mayGetInput, the init must be that of install or upgrade.
func underInit(p *specs.Process, lifeline string, mayGetInput bool) *specs.Process {
	wrapped := *p
	wrapped.Args = append([]string{initPath}, tinyinit.Args(lifeline, p.Args, p.Env)...)
	if initNeedsKill(p) {
		caps := *p.Capabilities
		sets := []*[]string{&caps.Bounding, &caps.Permitted, &caps.Effective}
		if mayGetInput && !p.NoNewPrivileges && p.User.UID != 0 { // Only an ambient capability survives an ordinary user's execve.
			sets = append(sets, &caps.Inheritable, &caps.Ambient)
		}
		for _, set := range sets {
			if !slices.Contains(*set, "CAP_KILL") {
				*set = append(slices.Clip(*set), "CAP_KILL")
			}
		}
		wrapped.Capabilities = &caps
	}
	return &wrapped
}

// initNeedsKill reports whether p can switch to a user that its init could not signal: with cap-drop=ALL and cap-add=SETUID, or
// through sudo in a privileged container. The init then gets CAP_KILL, and keeps it from the command. That gives the container no
// new power, since a process that can become any user can also signal it.
func initNeedsKill(p *specs.Process) bool {
	c := p.Capabilities
	return c != nil && (!p.NoNewPrivileges || slices.Contains(c.Permitted, "CAP_SETUID") && !slices.Contains(c.Permitted, "CAP_KILL"))
}

// initReadyTimeout bounds awaitInit. It is many periods of the CPU quota.
const initReadyTimeout = 2 * time.Second

// awaitInit waits until the init with this PID reports that it receives signals, or has exited. The
// runtime reports the start a moment earlier, and a signal in between would be lost.
func awaitInit(ctx context.Context, pid uint32) {
	ctx, cancel := context.WithTimeout(ctx, initReadyTimeout)
	defer cancel()
	for {
		name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		if err != nil || string(name) == tinyinit.Name+"\n" {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(retryMin):
		}
	}
}

// throughInit returns the signal that makes an init send sig to its command.
//
// Errors: errs.Invalid.
func throughInit(sig syscall.Signal) (syscall.Signal, error) {
	switch sig {
	case syscall.SIGSTOP:
		return tinyinit.Suspend, nil
	case tinyinit.Suspend:
		return 0, invalid("mezzo's init can't pass on SIGRTMAX; use another signal")
	default:
		return sig, nil
	}
}
