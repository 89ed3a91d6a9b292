package run

import (
	"os"
	"path/filepath"
)

// currentDirectory returns spec.Upload.Path for the current directory, or "" if it has no path.
func currentDirectory() string {
	dir, _ := os.Getwd()
	resolved, _ := filepath.EvalSymlinks(dir)
	return resolved
}
