package input

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/internal/tenantfs"
)

// The attributes of a directory in the sandbox that does not show the uploaded directory of the same name. Only the kernel and the
// host's root can set them.
//
// Source: Linux, Documentation/filesystems/overlayfs.rst, "whiteouts and opaque directories" and "renaming directories".
const (
	opaque   = "trusted.overlay.opaque"   // it shows none
	redirect = "trusted.overlay.redirect" // it shows the one at this path; without a slash, that is a name in its parent's
)

// isAbsent reports whether err says that a file lacks an attribute.
func isAbsent(err error) bool { return errors.Is(err, unix.ENODATA) || errors.Is(err, unix.ENOTSUP) }

// showsUpload reports whether a name in the sandbox is a directory that shows the uploaded one of the same name.
func showsUpload(parent *tenantfs.Dir, name string) (bool, error) {
	if st, err := parent.Stat(name); err != nil || st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return false, err
	}
	for _, attribute := range []string{opaque, redirect} {
		if _, err := parent.Attribute(name, attribute, nil); !isAbsent(err) {
			return false, err
		}
	}
	return true, nil
}

// copyMoved copies the uploaded files that a container has seen at another path than their own.
func (s *Store) copyMoved(container string, u Upload) error {
	origins, err := findMoved(u.Sandbox)
	if err != nil {
		return err
	}
	targets := map[string]string{} // An overlay shows each directory once. This bounds the copies, whatever else has changed the sandbox.
	for _, to := range slices.Sorted(maps.Keys(origins)) {
		if from := origins[to]; from != to && targets[from] == "" {
			targets[from] = to
		}
	}
	forEach := func(use func(from merged, to *tenantfs.Dir) error) error {
		for from, to := range targets {
			if err := u.withDirs(from, to, use); err != nil {
				return err
			}
		}
		return nil
	}
	var need lack
	if err := forEach(need.add); err != nil || need.Files == 0 {
		return err
	}
	if s.Admit != nil {
		release, err := s.Admit(container, u.Owner, tenantfs.Use(need))
		if err != nil {
			return err
		}
		defer release()
	}
	return forEach(u.newCopier(context.Background(), ".moved-"+container).copyAll)
}

// findMoved maps the path of each directory that the task has renamed to its path in the upload.
func findMoved(sandbox string) (origins map[string]string, err error) {
	origins = map[string]string{}
	var originOf func(dir string) string
	originOf = func(dir string) string {
		if origin, isMoved := origins[dir]; isMoved {
			return origin
		} else if dir == "." {
			return dir
		}
		return path.Join(originOf(path.Dir(dir)), path.Base(dir))
	}
	value := make([]byte, unix.PathMax)
	err = tenantfs.Walk(context.Background(), sandbox, func(e *tenantfs.Entry) error {
		if !e.IsDir() || e.IsTop() {
			return nil
		}
		n, err := e.Attribute(redirect, value)
		if isAbsent(err) {
			return nil
		} else if err != nil {
			return err
		}
		dir, err := e.Path()
		if err != nil {
			return err
		}
		origin, isAbsolute := strings.CutPrefix(string(value[:n]), "/")
		if !isAbsolute {
			origin = path.Join(originOf(path.Dir(dir)), origin)
		}
		origins[dir] = origin
		return nil
	})
	return origins, err
}

// removeWhiteouts removes the marks that an overlay leaves for the uploaded files that a task has removed or renamed.
func removeWhiteouts(sandbox string) error {
	return tenantfs.Walk(context.Background(), sandbox, func(e *tenantfs.Entry) error {
		if tenantfs.IsWhiteout(e.Stat.Mode, e.Stat.Rdev) {
			return e.Remove()
		}
		return nil
	})
}
