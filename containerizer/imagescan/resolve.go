package imagescan

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"golang.org/x/sys/unix"

	"mezzo/api/errs"
)

// maxSteps bounds the path elements that Resolve visits, including those in the targets of symlinks.
const maxSteps = 255

// Resolve returns the absolute path without symlinks to which name leads in a container with this
// root. The file need not exist. Resolve never looks outside root, which must not change meanwhile.
func Resolve(root, name string) (string, error) {
	resolved, rest := "/", name
	for steps := 0; rest != ""; steps++ {
		if steps == maxSteps || len(rest) > unix.PathMax {
			return "", fmt.Errorf("path %.80q is too long or has too many symlinks: %w", name, errs.Invalid)
		}
		var element string
		element, rest, _ = strings.Cut(rest, "/")
		next := path.Join(resolved, element)
		target, err := os.Readlink(root + next)
		if errors.Is(err, unix.EINVAL) || errors.Is(err, fs.ErrNotExist) { // not a symlink
			resolved = next
			continue
		}
		if err != nil {
			return "", err
		}
		if path.IsAbs(target) {
			resolved = "/"
		}
		rest = target + "/" + rest
	}
	return resolved, nil
}
