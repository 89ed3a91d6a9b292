package volume

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/internal/sorted"
	"mezzo/internal/tenantfs"
)

// This file merges a user's edits into a volume, file by file. The base is the manifest of the files that were deployed last. A
// path is edited if the next bundle differs from the base there.
//
//	the volume has at an edited path     the merge
//	the next file already                changes at most its permissions
//	the base's file, or nothing          writes or removes the file
//	anything else                        has a conflict, and changes no file at all
//
// All other paths stay as they are, so what tasks have added or changed there survives.

// survey describes the paths of a volume that some manifests name, and the databases whose journals they name.
type survey struct {
	files    map[string]found    // by key
	crowded  map[string]bool     // has the paths of the directories that contain something that no manifest names
	journals map[string][]string // the paths of the journals that are not empty, by the key of their database
}

// found is a file, a directory or a link in a volume. Its Sum is set only if it has the size of a manifest's entry.
type found struct {
	entry
	path          string
	hasAttributes bool
}

// journalSuffixes end the names of the files in which SQLite and DuckDB keep changes that belong to the database with the rest of
// the name. Replacing only one of the two would corrupt the database.
var journalSuffixes = []string{"-wal", "-journal", ".wal"}

// isPythonCache reports whether a path is one of Python's compiled files. Python rewrites them both on the user's machine and in
// tasks, and makes them again if they are outdated, so they never conflict.
func isPythonCache(path string) bool {
	return filepath.Base(filepath.Dir(path)) == "__pycache__" && filepath.Ext(path) == ".pyc"
}

// surveyOf examines the volume at dir. It reads a file only if the manifests disagree about it or its journal, and never more than they
// contain.
func surveyOf(ctx context.Context, dir string, all ...manifest) (survey, error) {
	s := survey{map[string]found{}, map[string]bool{}, map[string][]string{}}
	isNamed := func(key string) bool {
		return slices.ContainsFunc(all, func(m manifest) bool { return m[key].exists() })
	}
	differs := func(key string) bool {
		return slices.ContainsFunc(all, func(m manifest) bool { return m[key] != all[0][key] })
	}
	return s, tenantfs.Walk(ctx, dir, func(e *tenantfs.Entry) error {
		path, tooLong := e.Path()
		if tooLong != nil || e.IsTop() {
			return nil //nolint:nilerr // No bundle has such a long path, and a directory above it makes its parent crowded.
		}
		for _, suffix := range journalSuffixes {
			if database, ok := strings.CutSuffix(path, suffix); ok && e.IsRegular() && e.Stat.Size > 0 && isNamed(keyOf(database)) {
				s.journals[keyOf(database)] = append(s.journals[keyOf(database)], path)
			}
		}
		key, f := keyOf(path), found{entry: entryOf(e), path: path}
		journalDiffers := e.IsRegular() && slices.ContainsFunc(journalSuffixes, func(end string) bool { return differs(keyOf(path + end)) })
		if !isNamed(key) {
			if journalDiffers {
				s.files[key] = f
			}
			if parent := filepath.Dir(path); isNamed(keyOf(parent)) {
				s.crowded[parent] = true
			}
			return nil
		}
		var err error
		isEdited := differs(key) || journalDiffers
		if isEdited && slices.ContainsFunc(all, func(m manifest) bool { return m[key].kind() == f.kind() && m[key].Size == f.Size }) {
			f.Sum, err = sumOf(e)
			f.hasAttributes = e.IsRegular() && hasAttributes(e)
		}
		s.files[key] = f
		if errors.Is(err, fs.ErrNotExist) { // a running task has replaced it
			return nil
		}
		return err
	})
}

// baseAmong returns the base of a volume whose files come from several bundles, or from an unknown one of them. For each path it
// takes the first entry that the volume has, and otherwise that of the first bundle.
func (s survey) baseAmong(candidates []manifest) manifest {
	if len(candidates) == 1 {
		return candidates[0]
	}
	base := manifest{}
	for _, m := range candidates {
		for key := range m {
			has := s.files[key].entry
			e := candidates[0][key]
			if i := slices.IndexFunc(candidates, func(m manifest) bool { return m[key] == has }); i >= 0 {
				e = has
			} else if i := slices.IndexFunc(candidates, func(m manifest) bool { return m[key].equals(has) }); i >= 0 {
				e = candidates[i][key]
			} else if !has.exists() && slices.ContainsFunc(candidates, func(m manifest) bool { return m[key] != e }) {
				e = has // a merge was interrupted between the removal of a file and the creation of a directory in its place
			}
			if e.exists() {
				base[key] = e
			}
		}
	}
	return base
}

// merge lists the steps that bring the edits to a volume. The keys of its maps are paths.
type merge struct {
	remove    map[string]bool
	write     map[string]entry // with the permissions that each file gets
	chmod     map[string]entry
	conflicts map[string]bool // the steps must not be taken if there are any
	// disputed has the keys of the next bundle's files that have a conflict.
	disputed []string
}

func (m *merge) isEmpty() bool { return len(m.remove)+len(m.write)+len(m.chmod) == 0 }

// planMerge compares the volume with its base and the next bundle, whose paths manifestOf has returned. yielded has the keys of
// earlier conflicts: a user who then removes the local file wants to keep the volume's.
func (s survey) planMerge(base, next manifest, paths map[string]string, yielded []string) *merge {
	m := &merge{remove: map[string]bool{}, write: map[string]entry{}, chmod: map[string]entry{}, conflicts: map[string]bool{}}
	for key, was := range base {
		has := s.files[key]
		switch {
		case next[key].exists() || !has.exists():
		case has.isDir() && was.isDir(): // it stays if it is not empty by then
			m.remove[has.path] = true
		case slices.Contains(yielded, key):
			s.crowded[filepath.Dir(has.path)] = true
		case has.isReplaceable(was):
			m.remove[has.path] = true
		default:
			m.conflicts[has.path] = true
		}
	}
	for key, want := range next {
		was, has, path := base[key], s.files[key], paths[key]
		switch {
		case want == was:
		case want.equals(was) || want.equals(has.entry):
			if was.exists() && was.Mode != want.Mode && has.kind() == want.kind() && has.Mode != want.Mode {
				m.chmod[path] = want
			}
		case has.exists() && (!has.isReplaceable(was) || has.isDir() && s.isCrowded(path)):
			m.conflicts[path], m.disputed = true, append(m.disputed, key)
		default:
			if has.kind() == want.kind() && was.Mode == want.Mode {
				want.Mode = has.Mode
			} else if has.exists() && (has.isDir() || want.isDir()) {
				m.remove[path] = true
			}
			m.write[path] = want
		}
	}
	for _, path := range sorted.Keys(m.write) {
		s.planDatabase(m, next, path)
		s.planParents(m, next, path)
	}
	for key, journals := range s.journals {
		for _, journal := range journals {
			if database := s.files[key].path; m.replaces(cmp.Or(database, paths[key])) && !m.replaces(journal) {
				m.conflicts[journal] = true
				if next[key].exists() {
					m.disputed = append(m.disputed, key)
				}
			}
		}
	}
	return m
}

// planDatabase lets a written journal arrive only beside the database that the next bundle has for it.
func (s survey) planDatabase(m *merge, next manifest, journal string) {
	for _, suffix := range journalSuffixes {
		database, ok := strings.CutSuffix(journal, suffix)
		if !ok || m.write[journal].Size == 0 || m.replaces(database) || m.conflicts[database] {
			continue
		}
		key := keyOf(database)
		if has := s.files[key]; has.kind() == unix.S_IFREG && !has.equals(next[key]) {
			m.conflicts[database], m.disputed = true, append(m.disputed, key)
		} else if !has.exists() && next[key].kind() == unix.S_IFREG {
			m.write[database] = next[key]
		}
	}
}

func (m *merge) replaces(path string) bool { return m.remove[path] || m.write[path].exists() }

// isReplaceable reports whether nothing is lost with f, given the base's entry for its path. The runtime creates an empty file as
// the mount point of a nested mount.
func (f found) isReplaceable(was entry) bool {
	isMountPoint := !was.exists() && f.kind() == unix.S_IFREG && f.Size == 0
	isUnchanged := f.equals(was) && !f.hasAttributes
	return isUnchanged || isMountPoint || isPythonCache(f.path) && !f.isDir()
}

// isCrowded reports whether a directory, or one below it, contains something that the merge does not remove.
func (s survey) isCrowded(dir string) bool {
	for path := range s.crowded {
		if path == dir || strings.HasPrefix(path, dir+"/") {
			return true
		}
	}
	return false
}

// planParents creates the directories above a written path that a task has removed. One that a task has replaced is a conflict,
// so the merge never follows a symlink.
func (s survey) planParents(m *merge, next manifest, path string) {
	for dir := filepath.Dir(path); dir != "." && !m.write[dir].exists(); dir = filepath.Dir(dir) {
		if key := keyOf(dir); !s.files[key].exists() {
			m.write[dir] = next[key]
		} else if !s.files[key].isDir() {
			m.conflicts[dir] = true
		}
	}
}

// apply takes the steps. staged and data are directories in root: a copy of the next bundle, and the volume, which no container
// may have. Each file changes in one step, so a later merge can continue after a crash.
func (m *merge) apply(root *os.Root, staged, data string) error {
	for _, path := range slices.Backward(sorted.Keys(m.remove)) {
		if err := root.Remove(filepath.Join(data, path)); err != nil && !errors.Is(err, unix.ENOTEMPTY) {
			return err
		}
	}
	for _, path := range sorted.Keys(m.write) {
		if err := install(root, filepath.Join(staged, path), filepath.Join(data, path), m.write[path]); err != nil {
			return err
		}
	}
	for path, e := range m.chmod {
		if err := root.Chmod(filepath.Join(data, path), fs.FileMode(e.Mode).Perm()); err != nil {
			return err
		}
	}
	top, err := root.Open(data)
	if err != nil {
		return err
	}
	defer top.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(top.Fd())))
}

// install moves a staged file or link into the volume, or creates a directory there. It gets the owner of the file that it replaces,
// or else that of its directory, so that the users who could write there still can.
//
// A file also gets a later time than the one that it replaces. Python and make compare times, some in whole seconds, and would
// otherwise keep using what they have compiled from the old file.
func install(root *os.Root, from, to string, e entry) error {
	modified := time.Now()
	model, err := root.Lstat(to)
	if err != nil {
		if model, err = root.Lstat(filepath.Dir(to)); err != nil {
			return err
		}
	} else if least := model.ModTime().Add(time.Second); modified.Before(least) {
		modified = least
	}
	if e.isDir() { // The staged directory has content that may not be due.
		from = filepath.Join(from, "..", "."+keyOf(to))
		if err := root.Mkdir(from, 0o700); err != nil {
			return err
		}
	}
	owner := model.Sys().(*syscall.Stat_t)
	err = root.Lchown(from, int(owner.Uid), int(owner.Gid))
	if e.kind() != unix.S_IFLNK {
		err = errors.Join(err, root.Chmod(from, fs.FileMode(e.Mode).Perm()), root.Chtimes(from, modified, modified))
	}
	if err != nil {
		return err
	}
	return root.Rename(from, to)
}
