// Package imagescan finds the files of an image that need special care in a container: those whose
// owners have high IDs, and programs with file capabilities. Images are untrusted, so the result is
// bounded, and no symlink leads out of the image.
package imagescan

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/pkg/cap"

	"mezzo/containerizer/hostids"
	"mezzo/internal/tenantfs"
)

// maxPrograms bounds Findings.Programs. Real images have a handful.
const maxPrograms = 64

// Findings is the result of Scan.
type Findings struct {
	// HighIDs are the users and groups from hostids.Size up that own files, sorted. Scan stops adding
	// to them once they are more than a container can have.
	HighIDs  []uint32
	Programs []Program
}

// Program is an executable file with capabilities.
type Program struct {
	Name         string   // without its directory
	Capabilities []string // its permitted set, such as "CAP_NET_RAW"
}

// Scan examines all files below root, which must not change meanwhile.
func Scan(ctx context.Context, root string) (Findings, error) {
	var found Findings
	high := make(map[uint32]bool)
	err := tenantfs.Walk(ctx, root, func(e *tenantfs.Entry) error {
		for _, id := range []uint32{e.Stat.Uid, e.Stat.Gid} {
			if id >= hostids.Size && len(high) <= hostids.Size {
				high[id] = true
			}
		}
		if e.IsRegular() && e.Stat.Mode&0o111 != 0 && len(found.Programs) < maxPrograms {
			if names := capabilities(e); len(names) > 0 {
				found.Programs = append(found.Programs, Program{e.Name, names})
			}
		}
		return nil
	})
	found.HighIDs = slices.Sorted(maps.Keys(high))
	slices.SortStableFunc(found.Programs, func(a, b Program) int { return strings.Compare(a.Name, b.Name) })
	return found, err
}

// capabilities returns the permitted capabilities of a file; none if its attribute is missing or malformed.
//
// Source: linux/capability.h, struct vfs_ns_cap_data. The permitted set is in its second and fourth word.
func capabilities(e *tenantfs.Entry) []string {
	var data [24]byte
	if _, err := e.Attribute("security.capability", data[:]); err != nil {
		return nil
	}
	names, _ := cap.FromBitmap(uint64(binary.LittleEndian.Uint32(data[4:])) | uint64(binary.LittleEndian.Uint32(data[12:]))<<32)
	return names
}
