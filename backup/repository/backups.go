package repository

// This file stores the backups of the masters that schedule.go asks for. Each is one file, encrypted with the cluster's key as the
// passphrase of age, so `mezzo admin backup restore` reads it as it is. The masters delete only files that they have a record of. So a
// new, empty cluster with the same bucket never displaces the backups of a lost one.

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"filippo.io/age"
	"github.com/kopia/kopia/repo/blob"

	"mezzo/api/errs"
	backupapi "mezzo/api/mezzo/backup"
	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	repoclient "mezzo/client/repository"
	"mezzo/internal/liveness"
	"mezzo/internal/supervise"
	"mezzo/replog/state"
)

// Agent is a connected agent, which can store a backup.
type Agent struct {
	Store    volumes.Store
	Endpoint volumes.Endpoint
	// BesideLeader and BesideMaster say that the leader, or any master, runs on the agent's machine.
	BesideLeader, BesideMaster bool
}

// Masters is what scheduled backups need of the program.
type Masters interface {
	// WriteBackup writes a backup, unencrypted.
	WriteBackup(context.Context, io.Writer) error
	// Paused reports whether the cluster is paused after a restore.
	Paused() bool
	// Count returns the number of masters.
	Count() int
	Agents() ([]Agent, error)
	// IsCurrent reports whether all machines run this release.
	IsCurrent() bool
	// Essentials returns what people have set up, and would miss in an older backup: the variables whose content counts, and those
	// of which only the existence counts. None of them changes while the cluster only runs its tasks.
	Essentials() (contents, names []state.Variable)
}

const (
	// agentsToTry bounds the attempts of one backup.
	agentsToTry = 3
	// maxUndeleted bounds the records of expired backups whose store does not answer.
	maxUndeleted = 50
	// maxFailed bounds the records of failed backups in one store. In an outage, only the first attempts can have left a file.
	maxFailed = 10
)

// seal encrypts settings from before the cluster had certificates.
func (s *Server) seal(ctx context.Context) {
	v := s.deps.Ensemble.State().Get(s.deps.Variable)
	if _, sealed, err := s.decode(v); err == nil && !sealed && v.Version() != 0 && s.deps.SealKey != nil {
		_, _ = s.update(ctx, func(*settings) error { return nil }) // the next leader tries again
	}
}

// backUpAndRecord stores a backup, saves the result, and deletes expired backups. It reports whether it has stored one.
func (s *Server) backUpAndRecord(ctx context.Context) bool {
	failure := s.backUp(ctx)
	if failure != nil && ctx.Err() == nil {
		s.deps.Log.Error("the scheduled backup of the masters has failed", "err", failure)
		_, _ = s.update(ctx, func(all *settings) error { // it fails only if the term has ended
			all.Error, all.Failed = errs.Text(failure), time.Now().UTC()
			return nil
		})
	}
	if all, err := s.read(); err == nil && failure == nil {
		s.deleteExpired(ctx, all)
	}
	return failure == nil
}

// backUp stores a backup in the bucket, or else on the first suitable agent that takes it.
func (s *Server) backUp(ctx context.Context) error {
	all, err := s.read()
	if err != nil {
		return err
	}
	if all.Current != "" {
		return s.backUpTo(ctx, Agent{Store: volumes.Store{S3: all.Current}})
	}
	agents, err := s.deps.Masters.Agents()
	if err != nil {
		return err
	}
	for _, a := range preferred(s.candidates(all, agents), all.good()) {
		failure := s.backUpTo(ctx, a)
		if failure == nil {
			return nil
		}
		err = cmp.Or(err, failure)
	}
	return cmp.Or(err, errNoAgent)
}

var errNoAgent = errors.New("no agent is connected: an admin can start one, or use S3 with `mezzo admin repository set`")

// preferred returns the agents to try: first those without a master, and among equals the one with the last backup.
func preferred(agents []Agent, good []backup) []Agent {
	rank := func(a Agent) (sum int) {
		for _, isWorse := range []bool{a.BesideLeader, a.BesideMaster, len(good) == 0 || !isAt(a, good[0].Store)} {
			sum *= 2
			if isWorse {
				sum++
			}
		}
		return sum
	}
	slices.SortFunc(agents, func(a, b Agent) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Store.Host, b.Store.Host)) })
	return agents[:min(len(agents), agentsToTry)]
}

// isAt reports whether an agent has a store, also if the agent has got a new ID.
func isAt(a Agent, s volumes.Store) bool {
	return a.Store.Agent == s.Agent || a.Store.Host == s.Host && a.Store.Port == s.Port
}

func (s *Server) openBackups(all *settings, at Agent) (*repoclient.Storage, error) {
	a, err := s.reach(all, api.Name{Kind: api.Masters}, at.Store.S3, at.Endpoint, volumes.Endpoint{} /* worker */)
	if err != nil {
		return nil, err
	}
	return repoclient.New(a)
}

// backUpTo stores a backup on an agent, or in the bucket that at.Store names, and reads it back.
func (s *Server) backUpTo(ctx context.Context, at Agent) error {
	b := backup{Store: at.Store, Taken: time.Now().UTC(), Exposed: s.isExposed(at)}
	b.Name = b.Taken.Format(api.BackupTime) + "-" + strings.ToLower(rand.Text()[:4]) + ".backup"
	all, err := s.update(ctx, func(all *settings) error {
		all.ensureKey(false /* forMove */)
		b.Key = api.Fingerprint(all.Keys[0].Text)
		b.Early, b.Digest = all.isEarly(b.Taken), s.digest(all)
		all.Backups, all.Due = append(all.Backups, b), false
		return nil
	})
	if err != nil {
		return err
	}
	place, failure := s.openBackups(all, at)
	if failure == nil {
		defer place.Close(ctx)
		b.Bytes, failure = s.store(ctx, place, b.Name, all.Keys[0].Text)
		b.Failed = failure != nil && !discard(ctx, place, b.Name)
	}
	_, err = s.update(ctx, func(all *settings) error {
		all.Backups = slices.DeleteFunc(all.Backups, func(old backup) bool { return old.Name == b.Name })
		switch {
		case failure == nil:
			all.Backups = append(all.Backups, b)
			all.Error, all.Failed = "", time.Time{}
		case b.Failed && all.failedIn(b.Store) < maxFailed:
			all.Backups = append(all.Backups, b)
		case b.Failed:
			s.deps.Log.Warn("a failed backup of the masters may have left a file; delete it by hand", "where", b.where())
		}
		return nil
	})
	if failure == nil && err == nil {
		s.deps.Log.Info("stored a backup of the masters", "where", b.where(), "bytes", b.Bytes)
	}
	return cmp.Or(failure, err)
}

// failedIn counts the records of failed backups in a store.
func (s *settings) failedIn(store volumes.Store) (count int) {
	for _, b := range s.Backups {
		if b.Failed && b.Store == store {
			count++
		}
	}
	return count
}

// discard tries to delete the file of a failed backup, and reports whether the file is gone.
func discard(ctx context.Context, place *repoclient.Storage, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	return place.DeleteBlob(ctx, blob.ID(name)) == nil
}

// store writes an encrypted backup, checks it, and returns its size. The size is 0 after an error.
func (s *Server) store(ctx context.Context, place *repoclient.Storage, name, key string) (int64, error) {
	from, to := io.Pipe()
	written, sum, pipe := make(chan error, 1), sha256.New(), &watchedWriter{Writer: to}
	supervise.Go(ctx, func() {
		err := supervise.Catch(ctx, func() error { return s.encrypt(ctx, io.MultiWriter(pipe, sum), key) })
		written <- err
		to.CloseWithError(err)
	})
	err := place.PutStream(ctx, name, from)
	from.Close()
	if own := <-written; own != nil && (!pipe.failed || err == nil) { // the store is not to blame
		err = own
	}
	if err != nil {
		return 0, err
	}
	return check(ctx, place, name, key, sum.Sum(nil))
}

// watchedWriter records whether a write has failed. The error of the whole backup can't tell that, because age keeps only the text
// of its cause.
type watchedWriter struct {
	io.Writer
	failed bool
}

func (w *watchedWriter) Write(p []byte) (int, error) {
	n, err := w.Writer.Write(p)
	w.failed = w.failed || err != nil
	return n, err
}

func (s *Server) encrypt(ctx context.Context, w io.Writer, key string) error {
	recipient, err := age.NewScryptRecipient(key)
	if err != nil {
		return err
	}
	recipient.SetWorkFactor(api.WorkFactor)
	encrypted, err := age.Encrypt(w, recipient)
	if err == nil {
		err = s.deps.Masters.WriteBackup(ctx, encrypted)
	}
	if err != nil {
		return err
	}
	return encrypted.Close()
}

// check reads a stored backup as a restore would, and returns its size. sum is the SHA-256 of the file that was sent:
// the key opens older backups too, so a store could return one of those.
func check(ctx context.Context, place *repoclient.Storage, name, key string, sum []byte) (int64, error) {
	identity, err := age.NewScryptIdentity(key)
	if err != nil {
		return 0, err
	}
	identity.SetMaxWorkFactor(api.WorkFactor) // a hostile store could otherwise ask for gigabytes
	body, err := place.GetStream(ctx, name)
	if err == nil {
		defer body.Close()
		var content io.Reader
		got := sha256.New()
		if content, err = age.Decrypt(io.TeeReader(body, got), identity); err == nil {
			_, err = backupapi.Read(content, nil)
		}
		if err == nil && !bytes.Equal(got.Sum(nil), sum) {
			err = errors.New("it returns another backup")
		}
	}
	if err != nil {
		return 0, fmt.Errorf("%s has taken the backup, but does not return it intact: %w", place.DisplayName(), err)
	}
	m, err := place.GetMetadata(ctx, blob.ID(name))
	if err != nil {
		return 0, err
	}
	return max(m.Length, 1), nil
}

// expired returns the backups that have failed, the early ones that a newer one replaces, and those older than the oldest good
// backup to keep. It spares the newest backup that would survive the only master's machine.
func (s *settings) expired() (all []backup) {
	good, first := s.good(), 0
	isReplaced := func(b backup) bool { return b.Early && b.Bytes > 0 && b != good[0] }
	// Until there are enough good backups, unchecked backups stay too: the cluster may have been restored from one.
	if kept, keep := slices.DeleteFunc(s.good(), isReplaced), s.schedule().Keep; len(kept) >= keep {
		first = slices.Index(s.Backups, kept[keep-1])
	}
	safe := slices.IndexFunc(good, func(b backup) bool { return !b.Exposed })
	for i, b := range s.Backups {
		if safe >= 0 && b == good[safe] {
			continue
		}
		if i < first || b.Failed || isReplaced(b) {
			all = append(all, b)
		}
	}
	return all
}

// deleteExpired deletes the expired backups whose store answers. The others keep their records, up to a bound.
func (s *Server) deleteExpired(ctx context.Context, all *settings) {
	expired, gone, away := all.expired(), map[string]bool{}, map[volumes.Store]bool{}
	for i, b := range expired {
		if !away[b.Store] {
			err := s.deleteBackup(ctx, all, b)
			away[b.Store] = err != nil
			if err != nil {
				s.deps.Log.Warn("can't delete an expired backup of the masters", "where", b.where(), "err", err)
			}
		}
		gone[b.Name] = !away[b.Store] || i < len(expired)-maxUndeleted
	}
	if len(expired) > 0 {
		_, _ = s.update(ctx, func(all *settings) error { // a second deletion does no harm
			all.Backups = slices.DeleteFunc(all.Backups, func(b backup) bool { return gone[b.Name] })
			return nil
		})
	}
}

func (s *Server) deleteBackup(ctx context.Context, all *settings, b backup) error {
	at := Agent{Store: b.Store}
	if b.Store.S3 == "" {
		agents, err := s.deps.Masters.Agents()
		i := slices.IndexFunc(agents, func(a Agent) bool { return isAt(a, b.Store) })
		if i < 0 {
			return cmp.Or(err, errors.New("its agent is not connected"))
		}
		at = agents[i]
	}
	place, err := s.openBackups(all, at)
	if err != nil {
		return err
	}
	defer place.Close(ctx)
	return place.DeleteBlob(ctx, blob.ID(b.Name))
}
