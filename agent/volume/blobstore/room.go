package blobstore

import (
	"fmt"
	"strings"

	"mezzo/agent/qos/disk"
	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/teams"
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
func (s *Store) checkRoom(n repository.Name, id string, written int64, isDefault bool) error {
	// kopia's packs of contents begin with "p", and those of directories with "q". A tenant can fill both.
	isPack := strings.HasPrefix(id, "p") || strings.HasPrefix(id, "q")
	if isDefault && isPack {
		if err := s.checkBudget(written); err != nil {
			return err
		}
	}
	if s.cfg.Check == nil {
		return nil
	}
	r := disk.Request{Purpose: space.ForIndex, Dir: s.cfg.Dir, Written: space.Use{Bytes: written}}
	if n.Kind == repository.Masters || isPack {
		r.Purpose = space.ForSnapshot
	}
	if n.Team != "" {
		r.Principal = teams.Principal(n.Team)
	}
	return s.cfg.Check(r)
}
