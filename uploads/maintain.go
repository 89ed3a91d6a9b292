package uploads

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/pause"
	"mezzo/internal/supervise"
	"mezzo/uploads/catalog"
)

const (
	// idleRound is the longest time between two rounds of Maintain.
	idleRound = 5 * time.Minute
	// roundGap is the least time between two rounds, so that one round covers many changes.
	roundGap = time.Second
	// Maintain reads every blob once in scrubAge and after each start, but at most about scrubBytes per idleRound.
	scrubAge   = 7 * 24 * time.Hour
	scrubBytes = 1 << 30
	// maxFailedCopies is how many blobs in a row may fail before a round stops copying.
	maxFailedCopies = 10
)

// Maintain keeps this master's files in line with the catalog until ctx ends: it fetches the blobs that it lacks,
// deletes those that no principal has, and finds damaged ones. When it returns, the Store is closed.
func (s *Store) Maintain(ctx context.Context) {
	defer s.stop()
	supervisor := cmp.Or(s.deps.Supervisor, supervise.New(s.log))
	_ = supervisor.Run(ctx, "uploads", func(ctx context.Context) error { // always nil
		s.maintain(ctx)
		return nil
	})
}

func (s *Store) maintain(ctx context.Context) {
	var watching supervise.Group
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(ctx, func() {
		for version := uint64(0); ; s.nudgeMaintain() {
			v, err := s.deps.Variables.Next(ctx, changedVariable, version)
			if err != nil {
				return
			}
			version = v.Version()
		}
	})
	retry := liveness.NewRetry(backoff.Policy{Min: time.Second, Max: 30 * time.Second})
	idle := time.NewTicker(idleRound)
	defer idle.Stop()
	for {
		var again <-chan time.Time
		if err := s.round(ctx); err != nil {
			again = time.After(retry.Next())
		} else {
			retry.Reset()
		}
		if pause.For(ctx, roundGap) != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-s.nudge:
		case <-again:
		case <-idle.C:
			s.scrub(ctx)
		}
	}
}

// nudgeMaintain makes Maintain begin a round soon.
func (s *Store) nudgeMaintain() {
	select {
	case s.nudge <- struct{}{}:
	default:
	}
}

// round deletes the surplus files and fetches the missing ones. It returns an error if work is left.
func (s *Store) round(ctx context.Context) error {
	files, err := s.disk.list()
	if err != nil {
		s.setStatus(0, err)
		return err
	}
	var damaged []error
	missing, wanted := map[digest.Digest]int64{}, map[digest.Digest]bool{}
	for _, v := range s.deps.Variables.All(catalog.BlobPrefix) {
		d := catalog.DigestOf(v.Name())
		wanted[d] = true
		if files[d] {
			continue
		}
		if ch, err := catalog.Decode(v.Name(), v.Value()); err != nil {
			damaged = append(damaged, err)
		} else {
			missing[d] = ch.Blob.Size
		}
	}
	var surplus []digest.Digest
	for d := range files {
		if !wanted[d] && len(surplus) < maxUnusedQuestion {
			surplus = append(surplus, d)
		}
	}
	var sweepErr error
	if len(surplus) > 0 {
		sweepErr = s.disk.sweep(surplus, func(c []digest.Digest) ([]digest.Digest, error) { return s.askUnused(ctx, c) })
		if sweepErr == nil && (len(surplus) == maxUnusedQuestion || slices.ContainsFunc(surplus, s.disk.has)) {
			sweepErr = errors.New("some files are not in the catalog yet")
		}
	}
	err = s.catchUp(ctx, missing)
	if err == nil && len(damaged) > 0 {
		err = damaged[0]
		s.setStatus(len(damaged), err)
	}
	return errors.Join(sweepErr, err)
}

// catchUp fetches blobs, whose sizes are the values of the map. The random order of a map lets each round try
// others first.
func (s *Store) catchUp(ctx context.Context, missing map[digest.Digest]int64) (last error) {
	left, failures := len(missing), 0
	for d, size := range missing {
		s.setStatus(left, last)
		if err := s.obtain(ctx, d, size); err != nil {
			last = err
			failures++
		} else {
			left--
			failures = 0
		}
		if failures == maxFailedCopies || ctx.Err() != nil {
			break
		}
	}
	if left == 0 && len(missing) > 0 {
		s.log.Info("this master has copied the uploads that it lacked", "blobs", len(missing))
	} else if last != nil && ctx.Err() == nil {
		s.log.Warn("this master lacks uploads; retrying", "blobs", left, "err", last)
	}
	s.setStatus(left, last)
	return last
}

func (s *Store) setStatus(missing int, problem error) {
	status := &uploads.Master{Missing: missing}
	switch { // every caller sees the status, so it names no blob
	case errors.Is(problem, errs.Exhausted):
		status.Problem = errs.Text(problem)
	case problem != nil:
		status.Problem = "it can't copy some from the other masters; see its log"
	}
	s.status.Store(status)
}

// scrub checks the files that have not been read for long, and replaces the damaged ones.
func (s *Store) scrub(ctx context.Context) {
	files, _ := s.disk.list() // the next round reports the error
	budget := int64(scrubBytes)
	for d := range files {
		size, due := s.disk.due(d, scrubAge)
		if !due {
			continue
		}
		if budget <= 0 || ctx.Err() != nil {
			return
		}
		budget -= size
		if err := s.obtain(ctx, d, size); err != nil {
			s.log.Warn("can't replace a damaged blob", "err", err)
		}
	}
}
