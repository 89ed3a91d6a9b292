package containerizer

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/containerizer/etcfiles"
	"mezzo/internal/pause"
)

// setUpNameService sets HOSTNAME, and mounts the container's own /etc/hostname, /etc/hosts and
// /etc/resolv.conf. A container without an image gets only the last two, and only if they must differ
// from the host's. As with Docker, root in a DOCKER container may edit the files.
func (c *Containerizer) setUpNameService(s *Spec, o *specs.Spec, users *userMapping) error {
	machine, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("name service: %w", err)
	}
	hostname := cmp.Or(s.Hostname, machine)
	if !slices.ContainsFunc(o.Process.Env, func(kv string) bool { return strings.HasPrefix(kv, "HOSTNAME=") }) {
		o.Process.Env = append(o.Process.Env, "HOSTNAME="+hostname)
	}

	overrides := etcfiles.Overrides{Hosts: slices.Clone(s.Hosts), DNS: s.DNS}
	if s.Hostname != "" {
		short, _, _ := strings.Cut(s.Hostname, ".")
		// 127.0.1.1 is Debian's convention for a machine's own name. Compact drops the short name if
		// it equals the full one.
		overrides.Hosts = append(overrides.Hosts, "127.0.1.1\t"+strings.Join(slices.Compact([]string{s.Hostname, short}), " "))
	}
	names := slices.DeleteFunc([]string{etcfiles.Hostname, etcfiles.Hosts, etcfiles.ResolvConf}, func(name string) bool {
		isVolume := slices.ContainsFunc(s.Mounts, func(m Mount) bool { return m.Target == "/etc/"+name })
		return isVolume || s.Image == "" && !overrides.Changes(name)
	})
	if len(names) == 0 {
		return nil
	}
	owner := -1
	if users != nil {
		owner = int(users.hostID(0))
	}
	if err := c.etc.Write(string(s.ID), hostname, overrides, owner); err != nil {
		return fmt.Errorf("name service: %w", err)
	}
	readOnly := !s.Docker || s.ReadOnlyRoot
	for _, name := range names {
		o.Mounts = slices.DeleteFunc(o.Mounts, func(m specs.Mount) bool { return m.Destination == "/etc/"+name })
		mountBeforeSandbox(s, o, bind(c.etc.Path(string(s.ID), name), "/etc/"+name, readOnly))
	}
	return nil
}

// nameServicePoll is the time between two reads of the host's files. Unlike inotify, polling also
// notices changes behind symlinks and mounts.
const nameServicePoll = time.Second

// FollowNameService passes changes of the host's /etc/resolv.conf and /etc/hosts on to running
// containers, until ctx ends.
func (c *Containerizer) FollowNameService(ctx context.Context) {
	failing := false
	for pause.For(ctx, nameServicePoll) == nil {
		err := c.etc.Refresh()
		if err != nil && !failing {
			c.log.Warn("can't update /etc/resolv.conf or /etc/hosts of containers; retrying", "err", err)
		}
		failing = err != nil
	}
}
