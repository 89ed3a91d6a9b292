package uploads

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/pause"
	"mezzo/internal/supervise"
	"mezzo/replog/state"
	"mezzo/uploads/catalog"
)

// term is the leader's state during one term.
type term struct {
	store    *Store
	ctx      context.Context // ends with the term
	writer   Writer
	damaged  error // why a record can't be read; if it is set, nothing is collected
	sessions sessions

	// saving is held from deciding on changes until they are applied, so that each decision sees the earlier ones.
	saving sync.Mutex
	// mu guards catalog. Only a removal holds it while the log is written, so that nothing is kept in vain.
	mu      sync.Mutex
	catalog *catalog.Catalog // equals the records in the log
}

// changedVariable gets a new version with each change of the catalog, for Maintain to wait on.
const changedVariable = catalog.Prefix + "changed"

// uses returns the space that each account takes, or nothing unless this master leads.
func (s *Store) uses() []ledger.Use {
	t := s.term.Load()
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.catalog.Uses()
}

// Lead accepts uploads and collects garbage until ctx ends. Run it during each term in which this master leads.
func (s *Store) Lead(ctx context.Context, w Writer) {
	accounts := s.deps.Ledger()
	s.reporting.Do(func() { accounts.Include(s.uses) })
	t := &term{store: s, ctx: ctx, writer: w, catalog: catalog.New(accounts.Settings().Limit(ledger.Uploads))}
	t.sessions.open = accounts.Shared(ledger.UploadSessions)
	for _, v := range s.deps.Variables.All(catalog.Prefix) {
		change, err := catalog.Decode(v.Name(), v.Value())
		if err == nil {
			t.catalog.Apply(change)
		} else if v.Name() != changedVariable {
			t.damaged = err
		}
	}
	if t.damaged != nil {
		s.log.Error("can't read a record of the uploads, so none are removed", "err", t.damaged)
	}
	s.term.Store(t)
	defer t.expireSessions(0)
	defer s.term.Store(nil)
	for pause.For(ctx, min(s.cfg.GCDelay/4, time.Minute)) == nil {
		t.expireSessions(sessionIdle)
		if err := t.collect(ctx); err != nil && ctx.Err() == nil {
			s.log.Info("can't remove unused uploads now; trying again later", "err", err)
		}
	}
}

// with calls f with the catalog.
func (t *term) with(f func(*catalog.Catalog) error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return f(t.catalog)
}

// maxChanges limits the changes in one entry of the log.
const maxChanges = 1000

// save writes at most maxChanges changes to the log. It waits for the result even if the caller has left,
// because the catalog must follow the log.
//
// Errors: errs.Unavailable. The term is then over.
func (t *term) save(changes []catalog.Change) error {
	txn := state.Txn{Put: []state.Variable{state.New(changedVariable).Mutate([]byte{1})}}
	for _, ch := range changes {
		name, value, err := ch.Encode()
		switch {
		case err != nil:
			return err
		case value == nil:
			txn.Delete = append(txn.Delete, state.New(name))
		default:
			txn.Put = append(txn.Put, state.New(name).Mutate(value))
		}
	}
	done := make(chan error, 1)
	err := t.writer.Set(t.ctx, txn, func(err error) { done <- err })
	if err == nil {
		select {
		case err = <-done:
		case <-t.ctx.Done():
			err = t.ctx.Err()
		}
	}
	if err != nil {
		return fmt.Errorf("save the catalog of uploads: %w: %w", err, errs.Unavailable)
	}
	return nil
}

// add gives an owner a blob whose bytes are in p and reserved. It returns once a majority of the masters has both
// the bytes and the record.
func (t *term) add(ctx context.Context, owner string, d digest.Digest, p *partial, b catalog.Blob, tag string) error {
	defer t.hold(d)()
	if err := p.commit(d); err != nil {
		return err
	}
	if err := t.store.replicate(ctx, d, b.Size); err != nil {
		return err
	}
	t.saving.Lock()
	defer t.saving.Unlock()
	var changes []catalog.Change
	err := t.with(func(c *catalog.Catalog) (err error) {
		changes, err = c.Put(owner, d, b, tag)
		return err
	})
	if err != nil {
		return err
	}
	if len(changes) == 0 {
		err = t.confirm(ctx) // a later leader may have changed the tag
	} else {
		err = t.save(changes)
	}
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.catalog.Apply(changes...)
	t.catalog.Touch(owner, d, time.Now())
	return nil
}

// hold keeps the masters from deleting a blob's bytes until release is called.
func (t *term) hold(d digest.Digest) (release func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.catalog.Hold(d)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.catalog.Release(d)
		if !t.catalog.Needs(d) {
			t.store.nudgeMaintain() // the upload has failed
		}
	}
}

// touch returns an owner's record of a blob, and postpones its collection.
func (t *term) touch(owner string, d digest.Digest) (catalog.Blob, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.catalog.Touch(owner, d, time.Now())
	return t.catalog.Blob(owner, d)
}

// confirm returns an error unless this master has led at some moment during the call.
func (t *term) confirm(ctx context.Context) error {
	if _, err := t.writer.Fetch(ctx, changedVariable); err != nil {
		return errNotLeading
	}
	return nil
}

// resolve returns the current digest of an image.
func (t *term) resolve(ctx context.Context, owner string, img uploads.Image) (d digest.Digest, err error) {
	if err := t.confirm(ctx); err != nil {
		return "", err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	d, err = t.catalog.Resolve(uploads.Use{Owner: owner, Ref: img.String()})
	if errors.Is(err, errs.NotFound) && t.damaged != nil { // t.damaged may name another principal's upload
		return "", fmt.Errorf("can't look up %s, because a record of the uploads can't be read; the leader's log names it: %w", img, errs.Corrupt)
	}
	return d, err
}

// remove saves and applies the removals that decide returns.
func (t *term) remove(decide func(*catalog.Catalog) ([]catalog.Change, error)) error {
	t.saving.Lock()
	defer t.saving.Unlock()
	return t.with(func(c *catalog.Catalog) error {
		changes, err := decide(c)
		for batch := range slices.Chunk(changes, maxChanges) {
			if err := t.save(batch); err != nil {
				return err
			}
			c.Apply(batch...)
		}
		return err
	})
}

// uses returns all that tasks and services refer to.
func (t *term) uses(ctx context.Context) ([]uploads.Use, error) {
	if t.damaged != nil {
		return nil, t.damaged
	}
	return t.store.deps.Uses(ctx)
}

// collect removes the uploads that nothing has referred to for Config.GCDelay.
func (t *term) collect(ctx context.Context) error {
	var isEmpty bool
	supervise.Locked(&t.mu, func() { isEmpty = t.catalog.Empty() })
	if isEmpty {
		return nil
	}
	now := time.Now()
	uses, err := t.uses(ctx)
	if err != nil {
		return err
	}
	return t.remove(func(c *catalog.Catalog) ([]catalog.Change, error) {
		changes := c.Collect(now, t.store.cfg.GCDelay, uses)
		if len(changes) > 0 {
			t.store.log.Info("removing unused uploads", "blobs", len(changes))
		}
		return changes, nil
	})
}

// untag removes the tag of an image, and its content unless something else refers to that.
func (t *term) untag(ctx context.Context, owner string, img uploads.Image) (removed uploads.Removed, err error) {
	var d digest.Digest
	err = t.remove(func(c *catalog.Catalog) (changes []catalog.Change, err error) {
		d, changes, err = c.Untag(owner, img)
		return changes, err
	})
	if err != nil {
		return removed, err
	}
	listed := time.Now()
	uses, err := t.uses(ctx)
	if err != nil {
		return uploads.Removed{InUse: true}, nil // collect decides later
	}
	err = t.remove(func(c *catalog.Catalog) (changes []catalog.Change, _ error) {
		changes, removed.FreedBytes = c.Discard(owner, d, uses, listed)
		removed.InUse = len(changes) == 0
		return changes, nil
	})
	return removed, err
}

// unused returns the candidates whose bytes no master needs.
func (t *term) unused(ctx context.Context, candidates []digest.Digest) ([]digest.Digest, error) {
	if err := errors.Join(t.damaged, t.confirm(ctx)); err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil { // the log may have a blob that the catalog lacks
		return nil, errNotLeading
	}
	return slices.DeleteFunc(slices.Clone(candidates), t.catalog.Needs), nil
}
