package blobstore

// This file applies the budget of space.Budget. The Store can't tell the snapshots in a repository apart, and does not know which one
// is the last. So it only refuses default snapshots, and says how much each owner must delete.

import (
	"context"
	"fmt"
	"math/bits"
	"sync"
	"time"

	"mezzo/agent/qos/disk/space"
	"mezzo/api/errs"
	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/readable"
	"mezzo/internal/pause"
)

// mastersOwner stands for the masters among the names of teams.
const mastersOwner = ""

// stored returns the bytes of each team's snapshots and of the masters' backups, and their sum. A move's repository is a volume on its
// way, and does not count.
func (s *Store) stored() (byOwner map[string]int64, sum int64) {
	_ = s.load() // the next call tries again
	s.mu.Lock()
	defer s.mu.Unlock()
	byOwner = map[string]int64{}
	for name, use := range s.sizes {
		if name.Kind != repository.Moves {
			byOwner[name.Team] += use.Bytes
			sum += use.Bytes
		}
	}
	return byOwner, sum
}

// checkBudget returns an errs.Exhausted if a blob of a default snapshot must not grow beyond the bytes that are written.
func (s *Store) checkBudget(written int64) error {
	if s.cfg.Budget == nil {
		return nil
	}
	_, sum := s.stored()
	budget, err := s.cfg.Budget(sum + written)
	if err == nil && sum+written >= budget {
		err = fmt.Errorf("snapshots may use %s there, which is half of the space that tasks leave spare: %w",
			readable.Bytes(float64(budget)), errs.Exhausted)
	}
	return err
}

// Excess returns how much each team, and the masters, must delete. It rounds the teams' amounts down to a power of two, so that they
// seldom change, and so that a team approaches its allowance in steps.
func (s *Store) Excess() (teams map[string]volumes.Excess, mastersBytes int64) {
	byOwner, sum := s.stored()
	if sum == 0 || s.cfg.Budget == nil {
		return nil, 0
	}
	budget, err := s.cfg.Budget(sum)
	if err != nil { // the agent's conditions report a disk that fails
		return nil, 0
	}
	teams = map[string]volumes.Excess{}
	for owner, bytes := range space.Excess(byOwner, budget) {
		if owner == mastersOwner {
			mastersBytes = bytes
		} else {
			teams[owner] = volumes.Excess{Bytes: 1 << (bits.Len64(uint64(bytes)) - 1), Urgent: sum > 2*budget}
		}
	}
	return teams, mastersBytes
}

// Default snapshots rest restFactor times as long as they have waited for the disk, but at most maxRest at a time. The agent writes
// their blobs itself, with its own high I/O weight, so the kernel would not make them yield to services.
const (
	restFactor = 3
	maxRest    = 5 * time.Second
)

// pacer limits all default snapshots together to about a quarter of the disk's time. The zero value is rested.
type pacer struct {
	mu    sync.Mutex
	until time.Time
}

// used records that a blob has waited for the disk for some time, until now.
func (p *pacer) used(now time.Time, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.until = now.Add(min(max(p.until.Sub(now), 0)+restFactor*took, maxRest))
}

// rest returns how long the next blob must wait.
func (p *pacer) rest(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.until.Sub(now), 0)
}

func (p *pacer) wait(ctx context.Context) error { return pause.For(ctx, p.rest(time.Now())) }
