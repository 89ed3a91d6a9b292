package diskguard

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"mezzo/agent/sandbox"
	"mezzo/agent/space"
	"mezzo/internal/tenantfs"
)

// This file lets a file system with project quotas refuse writes at once, which measuring can't do.
//
// A container with a limit has one project for its sandbox and its layer. All other containers share one project. Each
// volume has a project of its own, because it outlives its containers and may have several. After each measurement, each
// project of a container gets room for all that the container may still write.

// Projects limits directories with the project quotas of a file system. *projquota.Projects implements it.
type Projects interface {
	// Assign gives a directory a project of its own, or the shared project. It changes nothing if the directory has one.
	Assign(dir string, shared bool) error
	// Join adds a directory to the project of another, if that has one.
	Join(dir, other string) error
	// Limit sets the quota of a directory's own project, if it has one.
	Limit(dir string, bytes, inodes int64) error
	// Allow lets a directory's project, if it has one, grow by this much.
	Allow(dir string, bytes, inodes int64) error
	// HasOwn reports whether a directory has a project of its own.
	HasOwn(dir string) bool
	Count() (total, free int, err error)
}

// Prepare gives a new sandbox and its volumes their quotas, before their container starts. limitBytes is 0 if the container has
// no limit. A failure is only logged, because the measurements enforce the limits too.
func (g *Guard) Prepare(sandboxDir string, volumes []string, limitBytes int64) {
	p := g.cfg.Projects
	if p == nil {
		return
	}
	g.logQuota(p.Assign(sandboxDir, limitBytes == 0))
	setFirstQuota(g, sandboxDir, limitBytes)
	for _, dir := range volumes {
		g.PrepareVolume(dir, limitBytes)
	}
}

// PrepareVolume is like Prepare for one more volume, which only the container's image has revealed.
func (g *Guard) PrepareVolume(dir string, limitBytes int64) {
	inUse := func(t Target) bool { return slices.Contains(t.Volumes, dir) }
	if g.cfg.Projects == nil || !g.device.Has(dir) || slices.ContainsFunc(*g.targets.Load(), inUse) {
		return // the next measurement sets the quota of a volume that is in use
	}
	// A volume that has files keeps its project, or its lack of one. Links and sockets can't be moved to another
	// project, and the kernel would then refuse to rename them.
	if isEmpty(dir) {
		g.logQuota(g.cfg.Projects.Assign(dir, false))
	}
	setFirstQuota(g, dir, limitBytes)
}

// PrepareCopy gives a new incoming copy a project, which its files can't get later. The first container sets the quota.
func (g *Guard) PrepareCopy(dir string) {
	if g.cfg.Projects != nil && g.device.Has(dir) && isEmpty(dir) {
		g.logQuota(g.cfg.Projects.Assign(dir, false))
	}
}

func setFirstQuota(g *Guard, dir string, limitBytes int64) {
	if limit, lend := sandbox.Limit(limitBytes), g.Status().lend; limitBytes > 0 {
		g.logQuota(g.cfg.Projects.Limit(dir, limit.Bytes, limit.Files))
	} else if lend.Bytes > 0 {
		g.logQuota(g.cfg.Projects.Allow(dir, lend.Bytes, lend.Files))
	}
}

// AddDir makes a new, empty directory of a container, such as its layer, count towards the quota of its sandbox.
func (g *Guard) AddDir(sandboxDir, dir string) {
	if g.cfg.Projects != nil && g.device.Has(dir) {
		g.logQuota(g.cfg.Projects.Join(dir, sandboxDir))
	}
}

// isEmpty reports whether dir is an empty directory. A tenant may have put a FIFO there, or a symlink to a device.
func isEmpty(dir string) bool {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = f.Readdirnames(1)
	return errors.Is(err, io.EOF)
}

func (g *Guard) logQuota(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		g.cfg.Log.Warn("can't set a project quota for a container", "err", err)
	}
}

// followLend updates all quotas if the space that borrowers may use has changed by more than a quarter.
func (g *Guard) followLend() {
	differs := func(a, b int64) bool { return 4*max(a-b, b-a) > max(a, b) }
	if before, now := g.lend, g.decision.Lend; !differs(before.Bytes, now.Bytes) && !differs(before.Files, now.Files) {
		return
	}
	g.lend, g.changed = g.decision.Lend, true
	for _, e := range g.entries {
		g.updateQuotas(e)
	}
}

// updateQuotas sets the quotas of a target from its newest measurement.
func (g *Guard) updateQuotas(e *entry) {
	p := g.cfg.Projects
	if p == nil || e.last.began.IsZero() {
		return
	}
	own := e.last.local.Plus(tenantfs.Use{Bytes: e.last.forgiven})
	for dir, used := range e.last.volumes {
		own = tenantfs.Use{Bytes: own.Bytes - used.Bytes, Files: own.Files - used.Files}
		var more space.Use // the most that one of the volume's users may still write
		unlimited := false
		for _, user := range g.entries {
			if _, uses := user.last.volumes[dir]; uses {
				left := g.left(user)
				more = space.Use{Bytes: max(more.Bytes, left.Bytes), Files: max(more.Files, left.Files)}
				unlimited = unlimited || user.LimitBytes == 0
			}
		}
		g.setQuota(dir, used, more, unlimited)
	}
	g.setQuota(e.Dirs[0], own, g.left(e), e.LimitBytes == 0)
}

// setQuota lets the project of dir grow by more. A limit counts from the measured use, so that what was written since then counts too.
func (g *Guard) setQuota(dir string, used tenantfs.Use, more space.Use, unlimited bool) {
	if unlimited {
		g.logQuota(g.cfg.Projects.Allow(dir, more.Bytes, more.Files))
		return
	}
	g.logQuota(g.cfg.Projects.Limit(dir, max(1, used.Bytes+more.Bytes), max(1, used.Files+more.Files)))
}

// left returns how much more a target may write.
func (g *Guard) left(e *entry) space.Use {
	if e.LimitBytes == 0 {
		return space.Use{Bytes: g.decision.Lend.Bytes + max(0, e.ReservedBytes-e.last.local.Bytes), Files: g.decision.Lend.Files}
	}
	limit := sandbox.Limit(e.LimitBytes)
	return space.Use{Bytes: max(0, limit.Bytes-e.last.total.Bytes), Files: max(0, limit.Files-e.last.total.Files)}
}
