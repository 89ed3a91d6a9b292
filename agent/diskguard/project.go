package diskguard

// This file puts the directories of containers into projects. quota.go limits the projects.
//
// A container with a limit has one project for its sandbox and its layer. Each volume has a project of its own, because a volume
// outlives its containers, and several containers may use it.
//
// All other directories of a tenant are in the tenant's common project. A sandbox or volume goes there too if no project ID is free.
// An empty directory in meta/tenants records the ID of the common project. Tenants that no share limits all use one shared project as
// their common project.

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/agent/space"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/ids"
	"mezzo/internal/tenantfs"
)

// Projects limits directories with the project quotas of a file system. *projquota.Projects implements it, and describes the methods.
type Projects interface {
	Shared() space.Project
	IsOwn(space.Project) bool
	Of(dir string) (space.Project, error)
	Assign(dir string, id space.Project) error
	AssignFree(dir string, own bool) (space.Project, error)
	Get(space.Project) (used, quota tenantfs.Use, err error)
	Limit(space.Project, tenantfs.Use) error
	Count() (total, free int, err error)
}

// NewContainer describes the directories of a container that is about to start.
type NewContainer struct {
	ID         ids.ContainerID
	Principal  string
	LimitBytes int64    // 0 if it has no limit
	Sandbox    string   // empty if it is nested, or if the call only adds volumes
	Volumes    []string // as in Target

	GroupSandbox string   // the sandbox of its task group; empty if it is not directly in one
	SharedDirs   []string // the names of the directories in GroupSandbox that it mounts
}

// Prepare gives the directories of a container their projects, and waits until those have their quotas. It can be called again for
// volumes that only the container's image has revealed. Run must be running.
//
// Errors: Prepare returns an error only if a share limits the tenant, because that tenant could fill the disk without quotas. For
// other tenants, it logs the failure and returns nil.
func (g *Guard) Prepare(ctx context.Context, c NewContainer) error {
	if g.cfg.Projects == nil {
		return nil
	}
	claim := space.Claim{Container: c.ID, Tenant: g.tenantOf(c.Principal), Limit: limitOf(c.LimitBytes)}
	var failed error
	add := func(list *[]space.Project, id space.Project, err error) {
		failed = errors.Join(failed, err)
		if err == nil {
			g.addProject(&claim, list, id)
		}
	}
	var inherited space.Project // a task's sandbox is inside that of its group
	if g.device.Has(c.GroupSandbox) {
		id, err := g.ensureGroupProject(c, claim.Tenant)
		add(&claim.Others, id, err)
		inherited = id
	}
	if g.device.Has(c.Sandbox) {
		id, err := g.ensureProject(c.Sandbox, inherited, claim.Tenant, c.LimitBytes > 0)
		add(&claim.Own, id, err)
	}
	for _, dir := range c.Volumes {
		// The kernel refuses to rename a symlink that is older than its directory's project. So a volume that already has files
		// gets a project only if a share limits its tenant.
		if id, err := g.projectOfVolume(dir); id != 0 || err != nil {
			add(&claim.Others, id, err)
		} else if g.device.Has(dir) && (claim.Tenant != "" || isEmpty(dir)) {
			id, err := g.ensureProject(dir, 0, claim.Tenant, true)
			add(&claim.Others, id, err)
		}
	}
	failed = errors.Join(failed, g.claimForLaunch(ctx, claim))
	if failed != nil && claim.Tenant != "" {
		return fmt.Errorf("set the container's project quotas: %w", failed)
	}
	g.logQuota(failed)
	return nil
}

// addProject adds a project to a list of a claim. A common project never counts towards a container's limit.
func (g *Guard) addProject(c *space.Claim, list *[]space.Project, id space.Project) {
	if !g.cfg.Projects.IsOwn(id) {
		list = &c.Others
	}
	*list = append(*list, id)
}

// projectOfVolume returns the project of a volume, or 0 if it has none on the disk of the work_dir.
func (g *Guard) projectOfVolume(dir string) (space.Project, error) {
	if !g.device.Has(dir) {
		return 0, nil
	}
	id, err := g.cfg.Projects.Of(dir)
	if id != 0 || err != nil || !strings.HasPrefix(dir, workdir.NamedRoot(g.cfg.WorkDir)+"/") {
		return id, err
	}
	id, err = g.cfg.Projects.Of(filepath.Join(dir, "data")) // an import creates only this directory, which no task can replace
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return id, err
}

// ensureProject returns the project of a directory. A directory that has none yet, or only the inherited one, gets a project of its
// own if own is set and an ID is free. Otherwise it gets the common project of its tenant.
func (g *Guard) ensureProject(dir string, inherited space.Project, tenant string, own bool) (space.Project, error) {
	return g.assignOnce(dir, inherited, func() (space.Project, error) {
		if own {
			if id, err := g.assignFree(dir, true); !errors.Is(err, errs.Exhausted) {
				return id, err
			}
		}
		id, err := g.commonProject(tenant)
		if err != nil {
			return 0, err
		}
		return id, g.cfg.Projects.Assign(dir, id)
	})
}

// commonProject returns the common project of a tenant.
func (g *Guard) commonProject(tenant string) (space.Project, error) {
	if tenant == "" {
		return g.cfg.Projects.Shared(), nil
	}
	sum := sha256.Sum256([]byte(tenant))
	dir := filepath.Join(g.cfg.WorkDir, "meta", "tenants", hex.EncodeToString(sum[:16]))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	id, err := g.assignOnce(dir, 0, func() (space.Project, error) { return g.assignFree(dir, false) })
	if errors.Is(err, errs.Exhausted) {
		return g.cfg.Projects.Shared(), nil
	}
	return id, err
}

// assignOnce returns the project of a directory, and calls assign if it has none, or only the inherited one. Concurrent launches
// get the same project.
func (g *Guard) assignOnce(dir string, inherited space.Project, assign func() (space.Project, error)) (space.Project, error) {
	id, err, _ := g.quotas.assigning.Do(dir, func() (any, error) {
		if id, err := g.cfg.Projects.Of(dir); id != 0 && id != inherited || err != nil {
			return id, err
		}
		return assign()
	})
	project, _ := id.(space.Project) // it has no other type
	return project, err
}

// assignFree gives a directory a free project, and has the Guard forget the project's former tenant.
func (g *Guard) assignFree(dir string, own bool) (space.Project, error) {
	id, err := g.cfg.Projects.AssignFree(dir, own)
	if id != 0 { // after an error, some files may have it
		g.quotas.reused.Store(id, true)
	}
	return id, err
}

// PrepareCopy assigns a project to the empty directory of an import or an incoming copy, because symlinks can't change their project
// later. The project has no quota until a container uses the volume.
func (g *Guard) PrepareCopy(dir string) {
	if g.cfg.Projects != nil && g.device.Has(dir) && isEmpty(dir) {
		_, err := g.assignOnce(dir, 0, func() (space.Project, error) { return g.assignFree(dir, true) })
		g.logQuota(err) // Prepare tries again
	}
}

// AddDir makes a new directory of a container, such as its layer, count towards the quota of its sandbox.
//
// Errors: AddDir returns an error only if Config.Share is set, because a tenant could then fill the disk through dir. Otherwise it logs
// the failure and returns nil.
func (g *Guard) AddDir(sandboxDir, dir string) error {
	if g.cfg.Projects == nil || !g.device.Has(dir) {
		return nil
	}
	id, err := g.cfg.Projects.Of(sandboxDir)
	if id != 0 {
		if current, _ := g.cfg.Projects.Of(dir); current != id { // after an error, current is 0
			err = g.cfg.Projects.Assign(dir, id)
		}
	}
	if err != nil && g.cfg.Share {
		return fmt.Errorf("put %q under the container's project quota: %w", dir, err)
	}
	g.logQuota(err)
	return nil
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
