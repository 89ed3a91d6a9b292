package compose

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/bundle"
)

// upload is a read-only mount of files from the user's machine.
type upload struct {
	key     string // the Compose file's key that needs it, for notes
	target  string
	path    string // of a local file or directory; empty if the file is content
	content string
	mode    fs.FileMode // of a single file; 0 keeps the mode of path
}

// isFile reports whether u mounts one file.
func (u upload) isFile() bool { return u.path == "" || isFile(u.path, u.target) }

// packUploads packs s.uploads and mounts them. All other mounts must be known by now.
func (s *service) packUploads() {
	others := slices.Clone(s.task.Mounts)
	for _, u := range s.uploads {
		a, err := s.pack(u, others)
		if own, ok := errors.AsType[*bundle.OwnError](err); ok {
			s.refuse(u.key, "the file for %s contains credentials of mezzo (%s), and the whole team can read an upload; use the key secrets",
				u.target, own.What)
			continue
		} else if err != nil {
			s.refuse(u.key, "the files for %s can't be uploaded: %s. Put them into the image", u.target, errs.Text(err))
			continue
		}
		s.reportCredentials(u.key, a)
		m := spec.Mount{Kind: spec.BundleMount, Bundle: s.keep(a), Subpath: a.Bundle.Path, Target: u.target}
		s.task.Mounts = append(s.task.Mounts, m)
	}
}

// reportCredentials says which credentials were left out of a directory, and asks about those that are in it.
func (s *service) reportCredentials(key string, a *bundle.Archive) {
	where := s.shown(a.Source)
	if where == "." {
		where = "the project's directory"
	}
	if len(a.Own) > 0 {
		s.warn(key, "left out of %s, as mezzo's own credentials: %s", where, bundle.SomeOf(a.Own))
	}
	if len(a.Ignored) > 0 {
		s.warn(key, "left out of %s, as ignored files with credentials: %s; a line !PATH in its %s uploads one",
			where, bundle.SomeOf(a.Ignored), bundle.IgnoreFile)
	}
	if len(a.Credentials) > 0 {
		s.askFor(bundle.AllowFlag, key, "%s", a.CredentialsProblem(where))
	}
}

func (s *service) pack(u upload, others []spec.Mount) (*bundle.Archive, error) {
	if u.path != "" && u.mode == 0 {
		return bundle.Pack(u.path, s.mountPoints(u.target, others))
	}
	content, mode := []byte(u.content), cmp.Or(u.mode, 0o444)
	if u.path != "" {
		var err error
		if content, err = readFile(u.path, uploads.MaxBundleBytes); err != nil {
			return nil, err
		}
	}
	return bundle.PackContent(content, mode)
}

// mountPoints returns the options for a bundle at dir. A bundle is read-only, so it must already contain
// the places where the task mounts something else.
func (s *service) mountPoints(dir string, others []spec.Mount) bundle.Options {
	o := bundle.Options{Skip: isRepository, IsKey: s.isKey}
	add := func(target string, file bool) {
		if below, ok := strings.CutPrefix(target, dir+"/"); ok && file {
			o.Files = append(o.Files, below)
		} else if ok {
			o.Dirs = append(o.Dirs, below)
		}
	}
	for _, m := range others {
		add(m.Target, m.Kind == spec.HostMount && (m.TimeZone() || looksLikeFile(m.Source) && looksLikeFile(m.Target)))
	}
	for _, u := range s.uploads {
		add(u.target, u.isFile())
	}
	for _, f := range s.task.SecretFiles {
		add(f.Target, true)
	}
	for _, option := range s.task.Options {
		if target, _, _ := strings.Cut(option.Value, ":"); option.Key == "tmpfs" {
			add(path.Clean(target), false)
		}
	}
	return o
}

// isRepository reports whether a path is Git's own directory, which is large and changes with every commit.
func isRepository(name string) bool { return path.Base(name) == ".git" }

// seed is the content for the volume for a local directory.
type seed struct {
	digest string          // empty if the directory is empty or does not exist
	files  *bundle.Archive // nil after an error, or if the directory does not exist
	err    error
}

// seedOf returns the content for the volume of a directory that s mounts.
func (s *service) seedOf(root string) seed {
	result := s.packSeed(root)
	if own, ok := errors.AsType[*bundle.OwnError](result.err); ok {
		s.refuse("volumes", "%s contains credentials of mezzo (%s), and the whole team can read an upload", s.shown(root), own.What)
	} else if result.files != nil {
		s.reportCredentials("volumes", result.files)
	}
	return result
}

func (t *translator) packSeed(root string) seed {
	result, known := t.seeds[root]
	if known || !exists(root) {
		return result
	}
	// Placeholders keep an empty directory in Git. Databases refuse to start in a directory that is not empty.
	skip := func(name string) bool {
		return isRepository(name) || slices.Contains([]string{".gitkeep", ".keep", ".gitignore"}, path.Base(name))
	}
	a, err := bundle.Pack(root, bundle.Options{Skip: skip, IsKey: t.isKey})
	result.files, result.err = a, err
	if err == nil && a.Entries > 0 {
		result.digest = t.keep(a)
	}
	t.seeds[root] = result
	return result
}

// keep adds a to the bundles of the result, unless they have it, and returns its digest.
func (t *translator) keep(a *bundle.Archive) string {
	if !slices.ContainsFunc(t.result.Bundles, func(b *bundle.Archive) bool { return b.Bundle.Digest == a.Bundle.Digest }) {
		t.result.Bundles = append(t.result.Bundles, a)
	}
	return a.Bundle.Digest.String()
}
