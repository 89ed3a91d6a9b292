package sandbox

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"mezzo/agent/workdir"
	"mezzo/api/resources"
)

// trashPrefix begins the name of a directory that holds the data of a removed volume until it is deleted.
const trashPrefix = ".gone-"

// ListTrash returns the leftovers of removed volumes. Removing a volume only renames its directory,
// and the data is deleted later; ListTrash finds the renamed directories that still exist.
//
// total is the agent's resources. They name the PATH disks to search besides workDir, and the
// persistent volumes that are still in use. No volume may be created or removed during the call.
// Unreadable directories are skipped.
func ListTrash(workDir string, total resources.Resources) (trash []string) {
	disks, volumes := map[string]bool{workDir: true}, map[string]bool{}
	for r := range total.All() {
		if root := r.Disk().GetSource().GetPath().GetRoot(); root != "" {
			disks[root] = true
		}
		if r.PersistenceID() != "" {
			volumes[workdir.Volume(workDir, r)] = true
		}
	}
	add := func(dir, pattern string) {
		matches, _ := fs.Glob(os.DirFS(dir), pattern) // only a malformed pattern is an error
		for _, m := range matches {
			if path := filepath.Join(dir, m); !volumes[path] { // a framework may choose an ID that looks like trash
				trash = append(trash, path)
			}
		}
	}
	add(workdir.NamedRoot(workDir), trashPrefix+"*") // named volumes

	// For a persistent volume, the name ends in the time of the removal, in nanoseconds since 1970.
	timestamp := strings.Repeat("[0-9]", 19)
	for disk := range disks {
		add(disk, "volumes/roles/*/"+trashPrefix+"*-"+timestamp)
	}
	return trash
}
