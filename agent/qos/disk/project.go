package disk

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

	"mezzo/agent/qos/disk/space"
	"mezzo/agent/workdir"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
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
	SharedDirs   []string // the directories that it mounts, relative to GroupSandbox
}

// Prepare gives the directories of a container their projects, and waits until those have their quotas. It can be called again for
// volumes that only the container's image has revealed. Run must be running.
//
// Errors: Prepare returns an error only if a share limits the tenant, because that tenant could fill the disk without quotas. For
// other tenants, it logs the failure and returns nil.
func (m *Manager) Prepare(ctx context.Context, c NewContainer) error {
	if m.cfg.Projects == nil {
		return nil
	}
	claim := space.Claim{Container: c.ID, Tenant: m.tenantOf(c.Principal), Limit: limitOf(c.LimitBytes)}
	var failed error
	add := func(list *[]space.Project, id space.Project, err error) {
		failed = errors.Join(failed, err)
		if err == nil {
			m.addProject(&claim, list, id)
		}
	}
	var inherited space.Project // a task's sandbox is inside that of its group
	if m.device.Has(c.GroupSandbox) {
		id, err := m.ensureGroupProject(c, claim.Tenant)
		add(&claim.Others, id, err)
		inherited = id
	}
	if m.device.Has(c.Sandbox) {
		id, err := m.ensureProject(c.Sandbox, inherited, claim.Tenant, c.LimitBytes > 0)
		add(&claim.Own, id, err)
	}
	for _, dir := range c.Volumes {
		// The kernel refuses to rename a symlink that is older than its directory's project. So a volume that already has files
		// gets a project only if a share limits its tenant.
		if id, err := m.projectOfVolume(dir); id != 0 || err != nil {
			add(&claim.Others, id, err)
		} else if m.device.Has(dir) && (claim.Tenant != "" || isEmpty(dir)) {
			id, err := m.ensureProject(dir, 0, claim.Tenant, true)
			add(&claim.Others, id, err)
		}
	}
	failed = errors.Join(failed, m.claimForLaunch(ctx, claim))
	if failed != nil && claim.Tenant != "" {
		return fmt.Errorf("set the container's project quotas: %w", failed)
	}
	m.logQuota(failed)
	return nil
}

// addProject adds a project to a list of a claim. A common project never counts towards a container's limit.
func (m *Manager) addProject(c *space.Claim, list *[]space.Project, id space.Project) {
	if !m.cfg.Projects.IsOwn(id) {
		list = &c.Others
	}
	*list = append(*list, id)
}

// projectOfVolume returns the project of a volume, or 0 if it has none on the disk of the work_dir.
func (m *Manager) projectOfVolume(dir string) (space.Project, error) {
	if !m.device.Has(dir) {
		return 0, nil
	}
	id, err := m.cfg.Projects.Of(dir)
	if id != 0 || err != nil || !strings.HasPrefix(dir, workdir.NamedRoot(m.cfg.WorkDir)+"/") {
		return id, err
	}
	id, err = m.cfg.Projects.Of(filepath.Join(dir, "data")) // an import creates only this directory, which no task can replace
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return id, err
}

// ensureProject returns the project of a directory. A directory that has none yet, or only the inherited one, gets a project of its
// own if own is set and an ID is free. Otherwise it gets the common project of its tenant.
func (m *Manager) ensureProject(dir string, inherited space.Project, tenant string, own bool) (space.Project, error) {
	return m.assignOnce(dir, inherited, func() (space.Project, error) {
		if own {
			if id, err := m.assignFree(dir, true); !errors.Is(err, errs.Exhausted) {
				return id, err
			}
		}
		id, err := m.commonProject(tenant)
		if err != nil {
			return 0, err
		}
		return id, m.cfg.Projects.Assign(dir, id)
	})
}

// commonProject returns the common project of a tenant.
func (m *Manager) commonProject(tenant string) (space.Project, error) {
	if tenant == "" {
		return m.cfg.Projects.Shared(), nil
	}
	sum := sha256.Sum256([]byte(tenant))
	dir := filepath.Join(m.cfg.WorkDir, "meta", "tenants", hex.EncodeToString(sum[:16]))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return 0, err
	}
	id, err := m.assignOnce(dir, 0, func() (space.Project, error) { return m.assignFree(dir, false) })
	if errors.Is(err, errs.Exhausted) {
		return m.cfg.Projects.Shared(), nil
	}
	return id, err
}

// assignOnce returns the project of a directory, and calls assign if it has none, or only the inherited one. Concurrent launches
// get the same project.
func (m *Manager) assignOnce(dir string, inherited space.Project, assign func() (space.Project, error)) (space.Project, error) {
	id, err, _ := m.quotas.assigning.Do(dir, func() (any, error) {
		if id, err := m.cfg.Projects.Of(dir); id != 0 && id != inherited || err != nil {
			return id, err
		}
		return assign()
	})
	project, _ := id.(space.Project) // it has no other type
	return project, err
}

// assignFree gives a directory a free project, and has the Manager forget the project's former tenant.
func (m *Manager) assignFree(dir string, own bool) (space.Project, error) {
	id, err := m.cfg.Projects.AssignFree(dir, own)
	if id != 0 { // after an error, some files may have it
		m.quotas.reused.Store(id, true)
	}
	return id, err
}

// PrepareCopy assigns a project to the empty directory of an import or an incoming copy, because symlinks can't change their project
// later. The project has no quota until a container uses the volume.
func (m *Manager) PrepareCopy(dir string) {
	if m.cfg.Projects != nil && m.device.Has(dir) && isEmpty(dir) {
		_, err := m.assignOnce(dir, 0, func() (space.Project, error) { return m.assignFree(dir, true) })
		m.logQuota(err) // Prepare tries again
	}
}

// AddDir makes a new directory of a container, such as its layer, count towards the quota of its sandbox.
//
// Errors: AddDir returns an error only if Config.Share is set, because a tenant could then fill the disk through dir. Otherwise it logs
// the failure and returns nil.
func (m *Manager) AddDir(sandboxDir, dir string) error {
	if m.cfg.Projects == nil || !m.device.Has(dir) {
		return nil
	}
	id, err := m.cfg.Projects.Of(sandboxDir)
	if id != 0 {
		if current, _ := m.cfg.Projects.Of(dir); current != id { // after an error, current is 0
			err = m.cfg.Projects.Assign(dir, id)
		}
	}
	if err != nil && m.cfg.Share {
		return fmt.Errorf("put %q under the container's project quota: %w", dir, err)
	}
	m.logQuota(err)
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

func (m *Manager) logQuota(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.cfg.Log.Warn("can't set a project quota for a container", "err", err)
	}
}
