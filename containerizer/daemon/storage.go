package daemon

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"mezzo/api/errs"
	"mezzo/internal/cadence"
	"mezzo/internal/diskspace"
)

// storage is where containerd keeps its data.
type storage struct {
	dirs      []string // the directories of image content and of snapshots, which may be on different disks
	databases []string // the files in which containerd records them
}

// Dirs returns the directories in which containerd stores images and root file systems.
func (d *Daemon) Dirs() []string { return d.storage.dirs }

// findStorage asks containerd's plugins for their directories.
func (d *Daemon) findStorage(ctx context.Context) error {
	r, err := d.client.IntrospectionService().Plugins(ctx)
	if err != nil {
		return fmt.Errorf("ask containerd at %s for its directories: %w: %w", d.address, err, errs.Unavailable)
	}
	s := &d.storage
	for _, p := range r.Plugins {
		switch root := p.Exports["root"]; {
		case p.Type == "io.containerd.metadata.v1":
			s.databases = append(s.databases, p.Exports["path"])
		case p.Type == "io.containerd.content.v1" && root != "":
			s.dirs = append(s.dirs, root)
		case p.Type == "io.containerd.snapshotter.v1" && p.ID == "overlayfs" && root != "":
			s.dirs = append(s.dirs, root)
			s.databases = append(s.databases, filepath.Join(root, "metadata.db"))
		}
	}
	return nil
}

const (
	reserveBytes    = 512 << 10 // how far each database can grow on a full disk
	reserveInterval = 5 * time.Second
)

// keepReserve sets space aside for containerd's databases until ctx ends. containerd must write to them
// before it deletes a container or an image, so without that space a full disk could stay full.
func (s storage) keepReserve(ctx context.Context) {
	sizes := make(map[string]int64) // of each file when it last got its reserve
	for ctx.Err() == nil {
		for _, path := range s.databases {
			st, err := os.Stat(path)
			if err == nil && st.Size() != sizes[path] && diskspace.Preallocate(path, st.Size()+reserveBytes) == nil {
				sizes[path] = st.Size()
			}
		}
		_ = cadence.Wait(ctx, reserveInterval)
	}
}
