package cgroups2

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"mezzo/internal/atomicfile"
	"mezzo/internal/hostchange"
	"mezzo/isolator/cores"
)

// daemons keeps mezzo's own processes off the exclusive cores: the agent, a master, containerd with the shims, the standby name server
// and the relay of ports.
//
// Before it first changes a cgroup, it records that cgroup's own cpuset, which an operator may have set. The record is a file in
// stateDir that is named after the cgroup. It exists until the cgroup has its own cpuset back.
type daemons struct {
	tree     tree
	stateDir string
	// fixed has the directories of the daemons' cgroups that are not in mezzo.slice. They need not exist.
	fixed []string
	root  string // that of the containers; neither it nor a cgroup above it is confined
	// setProperty sets AllowedCPUs of a unit until the next boot. It is nil on a machine without systemd. With systemd, a value in the
	// cgroup's file would be lost at the next reload, and at each restart of the unit.
	setProperty func(ctx context.Context, unit, cpus string) error

	mu sync.Mutex // held during confine
}

func newDaemons(t tree, root string, cfg CoresConfig) *daemons {
	d := &daemons{tree: t, stateDir: cfg.StateDir, root: root}
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		d.setProperty = func(ctx context.Context, unit, cpus string) error {
			return hostchange.Host.SetProperties(ctx, unit, "AllowedCPUs="+cpus)
		}
	}
	self, _ := os.ReadFile("/proc/self/cgroup") // Without it, the agent counts as a process of the top cgroup.
	d.fixed = []string{filepath.Join(t.top, ownCgroup(string(self), d.setProperty != nil))}
	if cfg.SystemContainerd {
		d.fixed = append(d.fixed, filepath.Join(t.top, "system.slice", "containerd.service"))
	}
	return d
}

// ownCgroup returns the path of a process's cgroup, given its file /proc/PID/cgroup. Under systemd, that is the cgroup of its unit.
func ownCgroup(text string, systemd bool) string {
	_, path, _ := strings.Cut("\n"+text, "\n0::/")
	path, _, _ = strings.Cut(path, "\n")
	parts := strings.Split(path, "/")
	if unit := slices.IndexFunc(parts, func(p string) bool { return !strings.HasSuffix(p, ".slice") }); systemd && unit >= 0 {
		parts = parts[:unit+1]
	}
	return filepath.Join("/", filepath.Join(parts...))
}

// confine keeps the daemons off the CPUs taken. If there are none, it gives each its own cpuset back.
func (d *daemons) confine(ctx context.Context, m cores.Machine, taken cores.Set) error {
	records, err := os.ReadDir(d.stateDir)
	if ignoreMissing(err) != nil {
		return err
	}
	var dirs []string
	for _, r := range records {
		if path, err := url.PathUnescape(r.Name()); err == nil && strings.HasPrefix(path, "/") {
			dirs = append(dirs, filepath.Join(d.tree.top, path))
		}
	}
	if len(taken) > 0 {
		services, _ := filepath.Glob(filepath.Join(d.tree.top, "mezzo.slice", "*.service"))
		scopes, _ := filepath.Glob(filepath.Join(d.tree.top, "mezzo.slice", "*.scope"))
		dirs = slices.Concat(dirs, d.fixed, services, scopes)
	}
	slices.Sort(dirs)
	var all []error
	for _, dir := range slices.Compact(dirs) {
		if strings.HasPrefix(d.root+"/", dir+"/") {
			continue
		}
		if len(taken) > 0 {
			all = append(all, d.narrow(ctx, dir, m, taken))
		} else {
			all = append(all, d.restore(ctx, dir, m.All))
		}
	}
	return errors.Join(all...)
}

func (d *daemons) recordOf(dir string) string {
	return filepath.Join(d.stateDir, url.PathEscape(strings.TrimPrefix(dir, d.tree.top)))
}

// narrow keeps the cgroup dir off the CPUs taken, if it exists.
func (d *daemons) narrow(ctx context.Context, dir string, m cores.Machine, taken cores.Set) error {
	if !exists(dir) {
		return nil
	}
	current, _ := cores.ReadSet(filepath.Join(dir, cpusFile)) // It is missing until a cgroup beside dir needs the controller.
	own, err := cores.ReadSet(d.recordOf(dir))
	isNew := err != nil
	if isNew {
		own = current
	}
	want := m.Shared(taken, own, 0)
	if len(want) == 0 || slices.Equal(want, current) {
		return nil
	}
	if isNew {
		err := errors.Join(os.MkdirAll(d.stateDir, 0o700), atomicfile.WriteUnsynced(d.recordOf(dir), []byte(own.String()), 0o600))
		if err != nil {
			return fmt.Errorf("record the CPUs of %s: %w", dir, err)
		}
	}
	return d.set(ctx, dir, want)
}

// restore gives the cgroup dir its own cpuset back, and removes its record. A cgroup that had none gets the CPUs all,
// because the kernel refuses to empty the cpuset of a cgroup with processes.
func (d *daemons) restore(ctx context.Context, dir string, all cores.Set) error {
	own, err := cores.ReadSet(d.recordOf(dir))
	if err != nil {
		return err
	}
	if len(own) > 0 {
		all = own
	}
	if err := d.set(ctx, dir, all); err != nil {
		return err
	}
	return os.Remove(d.recordOf(dir))
}

// set changes the cpuset of the cgroup dir. It returns nil if that does not exist; a unit that is stopped still gets the value.
func (d *daemons) set(ctx context.Context, dir string, cpus cores.Set) (err error) {
	if d.setProperty != nil {
		err = d.setProperty(ctx, filepath.Base(dir), cpus.String())
	} else if err = d.tree.enable(filepath.Dir(dir), "cpuset"); err == nil {
		err = write(dir, cpusFile, cpus.String())
	}
	if got, _ := cores.ReadSet(filepath.Join(dir, cpusFile)); err == nil && !slices.Equal(got, cpus) {
		err = fmt.Errorf("the value read back is %q", got)
	}
	if err != nil && exists(dir) {
		return fmt.Errorf("move %s to the CPUs %s: %w", dir, cpus, err)
	}
	return nil
}

func exists(dir string) bool {
	_, err := os.Stat(dir)
	return err == nil
}

// ReleaseDaemons gives the daemons their own cpusets back, for an agent that will not run again. stateDir is that of its CoresConfig.
func ReleaseDaemons(ctx context.Context, stateDir string) error {
	online, err := cores.Host("/").Online()
	if err != nil {
		return err
	}
	return newDaemons(kernelTree(), "", CoresConfig{StateDir: stateDir}).confine(ctx, cores.Machine{All: online}, nil)
}
