package blobstore

import (
	"fmt"
	"strings"

	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/readable"
	"mezzo/api/repository"
	"mezzo/api/teams"
)

// maxRepositories bounds the repositories of one team.
const maxRepositories = 10_000

// checkCounts returns an errs.Exhausted if a repository can't have another blob. The caller holds s.mu.
func (s *Store) checkCounts(n repository.Name) error {
	if use, exists := s.sizes[n]; use.Files >= repository.MaxBlobs {
		return fmt.Errorf("the repository has %d files, which is the most on an agent: %w", use.Files, errs.Exhausted)
	} else if exists {
		return nil
	}
	count := 0
	for other := range s.sizes {
		if other.Team == n.Team {
			count++
		}
	}
	if count >= maxRepositories {
		return fmt.Errorf("it has %d repositories of this team, which is the most: %w", count, errs.Exhausted)
	}
	return nil
}

// checkRoom returns an errs.Exhausted if a blob must not grow beyond the bytes that are written.
//
// A team's snapshots stop at two thirds of the sum of its use and the free space. Its tasks are frozen at three quarters (package
// space), so snapshots alone never cause that. To delete snapshots, kopia must first write some indexes. These may use half of
// the headroom; otherwise a full repository could never shrink.
func (s *Store) checkRoom(n repository.Name, id string, written int64) error {
	disk, err := s.measure()
	if err != nil {
		return err
	}
	// kopia's packs of contents begin with "p", and those of directories with "q". A tenant can fill both.
	isData := n.Kind == repository.Masters || strings.HasPrefix(id, "p") || strings.HasPrefix(id, "q")
	headroom := s.cfg.Headroom
	if !isData {
		headroom /= 2
	}
	free := readable.Bytes(float64(disk.FreeBytes))
	if disk.Free() < headroom || isData && space.IsNearlyShort(disk) {
		return fmt.Errorf("its disk has only %s free, which its tasks need (see the agent's --gc_disk_headroom): %w", free, errs.Exhausted)
	}
	if s.cfg.Held == nil || n.Team == "" || !isData {
		return nil
	}
	principal := teams.Principal(n.Team)
	held := max(s.cfg.Held(principal).Bytes, s.Use()[principal].Bytes) + written // Held lags by some seconds
	if held > 2*int64(disk.FreeBytes) {
		return fmt.Errorf("team %s uses %s of its disk, and must leave the last %s to others: %w",
			n.Team, readable.Bytes(float64(held)), free, errs.Exhausted)
	}
	return nil
}
