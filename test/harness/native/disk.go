package native

import (
	"path/filepath"
	"strings"

	"mezzo/internal/diskspace"
)

// ownDiskBytes is the size below which diskEnv assumes that a test has created the disk, for example with testenv.SmallDisk.
const ownDiskBytes = 8 << 30

// diskEnv returns the variables for `mezzo args…` that make a test independent of how full this machine's disk is. By default, an
// agent refuses imports and snapshots, and removes sandboxes and images, if less than a tenth or so is free.
// An agent on a test's own disk keeps those defaults, and flags override the variables.
func diskEnv(args []string) []string {
	if len(args) == 0 || args[0] != "agent" && args[0] != "local" {
		return nil
	}
	dir := "/"
	for _, arg := range args {
		if path, ok := strings.CutPrefix(arg, "--work_dir="); ok {
			dir = path
		}
	}
	space, err := diskspace.Of(dir)
	for err != nil && dir != filepath.Dir(dir) { // the agent has not created dir yet
		dir = filepath.Dir(dir)
		space, err = diskspace.Of(dir)
	}
	if space.Bytes < ownDiskBytes {
		return nil
	}
	return []string{
		"MEZZO_GC_DISK_HEADROOM=0",
		`MEZZO_IMAGE_GC_CONFIG={"image_disk_headroom":0.0001}`, // 0 would turn the collection off
	}
}
