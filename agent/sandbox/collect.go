package sandbox

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/agent/workdir"
	"mezzo/internal/clock"
	"mezzo/internal/tenantfs"
)

// Collected summarizes one call of Collect.
type Collected struct {
	Removed int           // sandboxes that were removed
	Failed  int           // sandboxes that could not be removed
	Pending int           // unused sandboxes that are not yet old enough to remove
	Oldest  time.Duration // age of the oldest pending one
}

// Collector garbage-collects the sandboxes below a work_dir. It is not safe for concurrent use.
//
// Sandboxes expire sooner as the disk fills, but a tenant must not lose its logs to the garbage of another. So a tenant's
// sandboxes expire as if every other tenant had at most as much garbage as this one.
type Collector struct {
	WorkDir string

	sizes map[string]tenantfs.Use // caches the sizes of unused sandboxes, by their path below WorkDir
}

// Rules say which sandboxes one call of Collect removes.
type Rules struct {
	InUse map[string]bool // the full paths of those to keep
	Now   time.Time       // when InUse was determined
	Clock clock.Watch     // dates the sandboxes that were changed while the clock was far ahead
	// MaxAge returns how long after its last change a sandbox would be kept if the disk had this much more room.
	MaxAge func(freed tenantfs.Use) time.Duration
	// MissingProjects is the number of project IDs to free. HasProject reports whether a sandbox has one.
	MissingProjects int
	HasProject      func(path string) bool
	// KeepWithProject is the number of sandboxes with an ID that stay even if IDs are missing. A tenant can take all IDs with volumes,
	// or with the tasks of its task groups, and other tenants must not lose all their sandboxes for that.
	KeepWithProject int
	// Spent lists the principals that have used up their share. Each keeps only the newest sandboxes that together fit into KeepIfSpent.
	Spent       []string
	KeepIfSpent tenantfs.Use
}

// garbage is a sandbox that is not in use.
type garbage struct {
	dir string // below the work_dir
	age time.Duration
	due bool
}

// Collect removes the sandboxes that are due, along with parent directories that become empty.
//
// Errors: one for each sandbox that could not be removed, joined. A failure does not stop the
// collection.
func (g *Collector) Collect(r Rules) (c Collected, err error) {
	root, err := os.OpenRoot(g.WorkDir)
	if err != nil {
		return c, fmt.Errorf("collect sandboxes: %w", err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	byTenant, err := g.list(root, r)
	if err != nil {
		return c, fmt.Errorf("collect sandboxes: %w", err)
	}
	g.markExpired(byTenant, r)
	g.markForShares(byTenant, r)
	g.markForProjects(byTenant, r)
	var problems []error
	for _, own := range byTenant {
		for _, s := range own {
			if !s.due {
				c.Pending++
				c.Oldest = max(c.Oldest, s.age)
				continue
			}
			delete(g.sizes, s.dir)
			if err := tenantfs.RemoveAllIn(root, s.dir); err != nil {
				c.Failed++
				problems = append(problems, err)
				continue
			}
			c.Removed++
			prune(root, s.dir)
		}
	}
	return c, errors.Join(problems...)
}

// list returns the unused sandboxes of each tenant, the oldest first. Those of nested and standalone containers count as one
// tenant's.
func (g *Collector) list(root *os.Root, r Rules) (map[string][]*garbage, error) {
	byTenant, sizes := make(map[string][]*garbage), make(map[string]tenantfs.Use)
	for _, pattern := range []string{"slaves/*/frameworks/*/executors/*/runs/*", workdir.Nested("*"), workdir.Standalone("*")} {
		matches, err := fs.Glob(root.FS(), pattern)
		if err != nil {
			return nil, err
		}
		for _, dir := range matches {
			info, err := root.Lstat(dir)
			if err != nil || !info.IsDir() || r.InUse[filepath.Join(g.WorkDir, dir)] { // the "latest" symlink is no directory
				continue
			}
			tenant := tenantOf(g.WorkDir, dir)
			byTenant[tenant] = append(byTenant[tenant], &garbage{dir: dir, age: r.Now.Sub(r.Clock.Date(r.Now, lastModified(root, dir, info)))})
			if size, ok := g.sizes[dir]; ok {
				sizes[dir] = size
			}
		}
	}
	g.sizes = sizes
	for _, own := range byTenant {
		slices.SortFunc(own, func(a, b *garbage) int { return cmp.Compare(b.age, a.age) })
	}
	return byTenant, nil
}

// markExpired marks the sandboxes that are too old. It measures their sizes only if the result could keep one from removal.
func (g *Collector) markExpired(byTenant map[string][]*garbage, r Rules) {
	shortest, anyDue := r.MaxAge(tenantfs.Use{}), false
	for _, own := range byTenant {
		anyDue = anyDue || own[0].age > shortest
	}
	sums := make(map[string]tenantfs.Use)
	if anyDue && len(byTenant) > 1 {
		for tenant, own := range byTenant {
			sums[tenant] = g.measure(own)
		}
	}
	for tenant, own := range byTenant {
		var excess tenantfs.Use
		for _, other := range sums {
			excess = excess.Plus(tenantfs.Use{Bytes: max(0, other.Bytes-sums[tenant].Bytes), Files: max(0, other.Files-sums[tenant].Files)})
		}
		maxAge := r.MaxAge(excess)
		for _, s := range own {
			s.due = s.age > maxAge
		}
	}
}

func (g *Collector) measure(own []*garbage) (sum tenantfs.Use) {
	for _, s := range own {
		size, known := g.sizes[s.dir]
		if !known {
			size, _ = tenantfs.Size(filepath.Join(g.WorkDir, s.dir)) // after an error, the sandbox counts as empty
			g.sizes[s.dir] = size
		}
		sum = sum.Plus(size)
	}
	return sum
}

// markForShares marks further sandboxes of the principals in r.Spent.
func (g *Collector) markForShares(byTenant map[string][]*garbage, r Rules) {
	for _, principal := range r.Spent {
		var kept tenantfs.Use
		for _, s := range slices.Backward(byTenant[string(principalKey(principal))]) {
			with := kept.Plus(g.measure([]*garbage{s}))
			if with.Bytes <= r.KeepIfSpent.Bytes && with.Files <= r.KeepIfSpent.Files {
				kept = with
			} else if s.age >= 0 {
				s.due = true
			}
		}
	}
}

// markForProjects marks further sandboxes until enough project IDs become free. Each time, it takes the oldest of the tenant whose
// garbage has the most IDs.
func (g *Collector) markForProjects(byTenant map[string][]*garbage, r Rules) {
	missing := r.MissingProjects
	if missing <= 0 {
		return
	}
	var holders [][]*garbage
	removable := -r.KeepWithProject
	for _, own := range byTenant {
		own = slices.DeleteFunc(slices.Clone(own), func(s *garbage) bool { return s.age < 0 || !r.HasProject(filepath.Join(g.WorkDir, s.dir)) })
		for ; len(own) > 0 && own[0].due; own = own[1:] {
			missing--
		}
		holders = append(holders, own)
		removable += len(own)
	}
	for missing = min(missing, removable); missing > 0; missing-- {
		slices.SortFunc(holders, func(a, b []*garbage) int { return cmp.Compare(len(b), len(a)) })
		holders[0][0].due = true
		holders[0] = holders[0][1:]
	}
}

// principalAttribute is the extended attribute of a framework's directory that names its principal. No task can reach that directory.
const principalAttribute = "user.mezzo.principal"

// frameworkDir returns the directory of the framework that has a sandbox, or "". Both are relative to the work_dir.
func frameworkDir(sandbox string) string {
	if parts := strings.Split(sandbox, "/"); parts[0] == "slaves" {
		return filepath.Join(parts[:4]...)
	}
	return ""
}

// NotePrincipal records a framework's principal, so that the Collector can group sandboxes by tenant. If the file system can't store
// that, the framework counts as a tenant of its own.
func NotePrincipal(workDir string, r workdir.Run, principal string) {
	_ = unix.Setxattr(filepath.Join(workDir, frameworkDir(r.Dir())), principalAttribute, principalKey(principal), 0)
}

// principalKey returns the value of principalAttribute, which is short enough to fit into the inode.
func principalKey(principal string) []byte {
	sum := sha256.Sum256([]byte(principal))
	return sum[:16]
}

// tenantOf returns a key that is the same for all sandboxes of one tenant.
func tenantOf(workDir, sandbox string) string {
	dir, key := frameworkDir(sandbox), make([]byte, 16)
	if n, err := unix.Getxattr(filepath.Join(workDir, dir), principalAttribute, key); err == nil {
		return string(key[:n])
	}
	return dir
}

// lastModified returns the latest modification time of a sandbox directory, which info describes,
// and of its entries "stdout", "stderr" and "tasks". It does not look at other files.
func lastModified(root *os.Root, sandbox string, info fs.FileInfo) time.Time {
	latest := modTime(info)
	for _, name := range []string{"stdout", "stderr", "tasks"} {
		if f, err := root.Lstat(filepath.Join(sandbox, name)); err == nil && modTime(f).After(latest) {
			latest = modTime(f)
		}
	}
	return latest
}

// modTime returns when a file was modified. A task could set that time to the future to keep its sandbox
// for ever, but it can't set the time at which the inode changed.
func modTime(info fs.FileInfo) time.Time {
	changed := time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
	if changed.Before(info.ModTime()) {
		return changed
	}
	return info.ModTime()
}

// parents keeps prune from removing a directory in which a sandbox is about to be created. Those who
// create one hold it for reading.
var parents sync.RWMutex

// prune cleans up after the removal of a sandbox. It removes the "latest" symlink if that points to
// the sandbox, and then the empty parent directories.
func prune(root *os.Root, sandbox string) {
	parents.Lock()
	defer parents.Unlock()
	parent := filepath.Dir(sandbox)
	if to, err := root.Readlink(filepath.Join(parent, workdir.Latest)); err == nil && to == filepath.Base(sandbox) {
		_ = root.Remove(filepath.Join(parent, workdir.Latest)) // the executor's next run recreates it
	}
	for dir := parent; dir != "slaves" && dir != "."; dir = filepath.Dir(dir) {
		if root.Remove(dir) != nil { // usually because dir is not empty
			return
		}
	}
}
