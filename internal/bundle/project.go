package bundle

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/readable"
)

// PackProject is like Pack for the files that a user works on. From a directory it leaves out .git, what Git ignores or
// IgnoreFile excludes, and devices, pipes and sockets. It also leaves out the names at the top for which reserved, which may be nil,
// returns true. The result lists what is left out, except for .git. mountPoints are relative paths that stay even if they are ignored,
// but empty, because nothing can create them in a read-only bundle.
//
// Errors: errs.Exhausted, which names the largest folders, before any content is read; those of Pack.
func PackProject(source string, reserved func(name string) bool, mountPoints ...string) (*Archive, error) {
	if info, err := os.Stat(source); err != nil || !info.IsDir() {
		return Pack(source, Options{})
	}
	root, err := filepath.Abs(source)
	if err == nil {
		root, err = filepath.EvalSymlinks(root)
	}
	if err != nil {
		return nil, err
	}
	p := &project{Archive: &Archive{Source: source, entries: map[string]entry{}}, root: root, reserved: reserved}
	p.tracked = sync.OnceValue(func() map[string]bool { return trackedIn(root) })
	inherited, prefix, err := inheritedRules(root)
	if p.prefix = prefix; err == nil {
		err = p.scan("", inherited)
	}
	if err != nil {
		return nil, fmt.Errorf("%w; a line in %s leaves a file out", err, IgnoreFile)
	}
	if checkLimits(p.total.entries, p.total.bytes) != nil {
		return nil, p.tooMuch()
	}
	for _, name := range mountPoints {
		if info, err := os.Stat(filepath.Join(root, name)); err == nil {
			p.addMissing(name, info.Mode()&(fs.ModeDir|fs.ModePerm))
		}
	}
	p.findDangling()
	return p.Archive, p.hash()
}

// Content returns the number of files and symlinks in a, and the sum of their sizes in bytes.
func (a *Archive) Content() (files int, bytes int64) {
	for _, e := range a.entries {
		if !e.mode.IsDir() {
			files, bytes = files+1, bytes+e.size
		}
	}
	return files, bytes
}

// project is the state of one PackProject.
type project struct {
	*Archive
	root     string                 // the directory's absolute path, without symlinks
	prefix   string                 // its path for the rules
	reserved func(name string) bool // may be nil
	tracked  func() map[string]bool // returns the result of trackedIn

	total  amount
	topped []amount // of each name at the top; the scan is in the last one
}

// amount is the size of a part of an archive.
type amount struct {
	name    string
	entries int
	bytes   int64 // with the headers and the padding of the archive
}

// maxCounted is the number of entries after which the scan of one folder at the top gives up. The user needs only the folder's name.
const maxCounted = 2 * uploads.MaxBundleEntries

// scan adds the content of the directory dir, which is empty for the top. inherited are the rules of its parent.
func (p *project) scan(dir string, inherited *rules) error {
	r, rulesErr := inherited.enter(filepath.Join(p.root, dir), path.Join(p.prefix, dir))
	children, err := os.ReadDir(filepath.Join(p.root, dir))
	if err := cmp.Or(err, rulesErr); err != nil {
		return err
	}
	ignoredBefore, entriesBefore := len(p.Ignored), p.total.entries
	for _, child := range children {
		name := path.Join(dir, child.Name())
		shown := name
		if child.IsDir() {
			shown += "/"
		}
		isSpecial := child.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0
		isReserved := dir == "" && p.reserved != nil && p.reserved(name)
		switch {
		case child.Name() == gitDir:
		case p.ignores(r, name, child.IsDir()):
			p.Ignored = append(p.Ignored, shown)
		case isSpecial || isReserved:
			p.Unusable = append(p.Unusable, shown)
		case dir == "":
			p.topped = append(p.topped, amount{name: shown})
			err = p.add(name, child, r)
		case p.topped[len(p.topped)-1].entries < maxCounted:
			err = p.add(name, child, r)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // an editor may have removed its temporary file meanwhile
			return err
		}
	}
	if dir != "" && len(p.Ignored) > ignoredBefore && len(r.own) > len(inherited.own) {
		p.InnerRules = append(p.InnerRules, path.Join(dir, IgnoreFile))
	}
	if dir != "" && len(p.Ignored) > ignoredBefore && p.total.entries == entriesBefore { // name the folder, instead of all its files
		p.Ignored = append(p.Ignored[:ignoredBefore], dir+"/")
	}
	return nil
}

// ignores reports whether the rules of its directory leave an entry out.
func (p *project) ignores(r *rules, name string, isDir bool) bool {
	full := path.Join(p.prefix, name)
	return r.matcher.MatchPath(full, isDir) && (!p.tracked()[name] || r.onlyOwn.MatchPath(full, isDir))
}

// add adds a file, a symlink, or a directory with its content. Beyond the limits it only counts them.
func (p *project) add(name string, child fs.DirEntry, r *rules) error {
	const block = 512 // of a tar archive
	info, err := child.Info()
	if err != nil {
		return err
	}
	file, e := filepath.Join(p.root, name), entry{mode: info.Mode()}
	if info.Mode().IsRegular() {
		e.source, e.size = file, info.Size()
	} else if !info.IsDir() {
		if e.target, err = os.Readlink(file); err != nil {
			return err
		}
		if inside, ok := strings.CutPrefix(e.target, p.root+"/"); ok { // the copy is at another path
			e.target = strings.Repeat("../", strings.Count(name, "/")) + cmp.Or(inside, ".")
		}
	}
	for _, sum := range []*amount{&p.total, &p.topped[len(p.topped)-1]} {
		sum.entries++
		sum.bytes += block + (e.size+block-1)/block*block
	}
	if p.total.entries <= uploads.MaxBundleEntries {
		p.entries[name] = e
	}
	if info.IsDir() {
		return p.scan(name, r)
	}
	return nil
}

// tooMuch returns the error for a directory that exceeds a limit.
func (p *project) tooMuch() error {
	share := func(a amount) float64 {
		return max(float64(a.entries)/uploads.MaxBundleEntries, float64(a.bytes)/uploads.MaxBundleBytes)
	}
	slices.SortStableFunc(p.topped, func(a, b amount) int { return cmp.Compare(share(b), share(a)) })
	var largest []string
	for i, a := range p.topped[:min(len(p.topped), 5)] {
		if i > 0 && share(a) < share(p.topped[0])/100 {
			break
		}
		size := readable.Bytes(float64(a.bytes))
		if a.entries >= maxCounted {
			size = "at least " + size
		}
		if a.entries > 1 {
			size += fmt.Sprintf(" in %d files", a.entries)
		}
		largest = append(largest, fmt.Sprintf("%q (%s)", a.name, size))
	}
	return fmt.Errorf("%s has more than an upload's %d MiB or %d files. The largest parts are %s: "+
		"list what the task does not need in %s, and put large data into an image or on shared storage: %w",
		p.root, uploads.MaxBundleBytes>>20, uploads.MaxBundleEntries, strings.Join(largest, ", "), IgnoreFile, errs.Exhausted)
}

// findDangling sets p.Dangling. A symlink that dangles on this machine too is not listed: its target may be in the task's image.
func (p *project) findDangling() {
	for name, e := range p.entries {
		if e.target == "" {
			continue
		}
		target, err := filepath.EvalSymlinks(filepath.Join(p.root, name))
		if _, packed := p.entries[strings.TrimPrefix(target, p.root+"/")]; err == nil && !packed && target != p.root {
			p.Dangling = append(p.Dangling, name)
		}
	}
	slices.Sort(p.Dangling)
}
