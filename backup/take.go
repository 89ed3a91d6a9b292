package backup

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"mezzo/api/mezzo/audit"
	api "mezzo/api/mezzo/backup"
	"mezzo/api/wire/features"
	"mezzo/internal/deadline"
	"mezzo/internal/liveness"
	"mezzo/master/registry"
	"mezzo/replog/state"
	"mezzo/uploads"
)

// take answers with a backup. It returns an error only before the answer begins. After that, the client notices a failure
// by the missing checksums.
func (s *Server) take(w http.ResponseWriter, r *http.Request, term *state.Term) error {
	c, err := s.capture(r.Context(), term)
	if err != nil {
		return err
	}
	defer c.release()
	s.deps.Guard().AuditLeaderless(r, audit.Allowed, audit.Do("create", "backup", ""))
	w.Header().Set("Content-Type", "application/x-tar")
	w.Header().Set("Cache-Control", "no-store")
	deadline.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
		if err := s.write(r.Context(), w, c); err != nil {
			s.deps.Log.Warn("a backup was not completed", "to", r.RemoteAddr, "err", err)
		}
	}), liveness.StallTimeout).ServeHTTP(w, r)
	return nil
}

// WriteBackup writes a backup, unencrypted.
//
// Errors: errs.Unavailable unless this master leads; those of w.
func (s *Server) WriteBackup(ctx context.Context, w io.Writer) error {
	term := s.deps.Ensemble.Term()
	if term == nil {
		return errNotLeading
	}
	c, err := s.capture(ctx, term)
	if err != nil {
		return err
	}
	defer c.release()
	return s.write(ctx, w, c)
}

// captured is the state of the masters at one moment.
type captured struct {
	manifest api.Manifest
	chunks   [][]byte // the variables
	sealed   []byte   // the authority; nil without certificates
	uploads  []uploads.Blob
	release  func() // lets the store delete these uploads again
}

// capture locks the log only while it copies the list of its variables. The caller must call release.
func (s *Server) capture(ctx context.Context, term *state.Term) (c captured, err error) {
	variables, err := term.Snapshot(ctx)
	if err != nil {
		return c, err
	}
	if variables, err = markRelease(variables, s.deps.Release); err != nil {
		return c, err
	}
	c.manifest = api.Manifest{Taken: time.Now().UTC(), Release: s.deps.Release, Masters: s.deps.Ensemble.Masters(), Variables: len(variables)}
	c.uploads, c.manifest.MissingUploads = uploads.Listed(variables)
	if c.release, err = s.deps.Uploads.Hold(c.uploads); err != nil {
		return c, err
	}
	for _, v := range variables {
		c.manifest.Position = max(c.manifest.Position, v.Version())
	}
	c.chunks, err = state.Encode(variables)
	if err == nil && s.deps.SealKey != nil {
		a := s.deps.Authority()
		c.manifest.Authority = string(a.Signer())
		c.sealed, err = a.Seal(*s.deps.SealKey)
	}
	if err != nil {
		c.release()
	}
	return c, err
}

// markRelease adds this release's marks to the registry among the variables, so that the previous release refuses to restore the backup.
// The first leader after a restore removes the mark again.
//
// Errors: errs.Corrupt.
func markRelease(variables []state.Variable, release string) ([]state.Variable, error) {
	marked := features.Registry.Using(release, features.Release04, features.Release05)
	name := registry.Features(marked).Name
	if i := slices.IndexFunc(variables, func(v state.Variable) bool { return v.Name() == name }); i >= 0 {
		stored := registry.NewState()
		if err := stored.Add(registry.Change{Name: name, Value: variables[i].Value()}); err != nil {
			return nil, err
		}
		marked.Required = slices.Compact(slices.Sorted(slices.Values(append(marked.Required, stored.Features.GetRequired()...))))
		marked.Optional = stored.Features.GetOptional()
	}
	return apply(variables, []registry.Change{registry.Features(marked)}), nil
}

func (s *Server) write(ctx context.Context, w io.Writer, c captured) error {
	file := api.NewWriter(w, c.manifest.Taken)
	if c.sealed != nil {
		file.AddKeys(c.sealed, s.deps.SealKey[:])
	}
	for _, chunk := range c.chunks {
		file.AddVariables(chunk)
	}
	if err := s.addUploads(ctx, file, c.uploads, &c.manifest); err != nil {
		return err
	}
	return file.Close(c.manifest)
}

// addUploads adds blobs to a backup and counts them in m. It leaves out one that no master can supply, because the rest
// of the cluster could otherwise never be backed up again.
func (s *Server) addUploads(ctx context.Context, file *api.Writer, all []uploads.Blob, m *api.Manifest) error {
	for _, b := range all {
		content, err := s.deps.Uploads.Read(ctx, b)
		if ctx.Err() != nil && err != nil {
			return err
		}
		if err != nil {
			s.deps.Log.Error("a backup lacks an upload", "digest", b.Digest, "err", err)
			m.MissingUploads = append(m.MissingUploads, b.Digest.String())
			continue
		}
		file.AddUpload(b.Digest.Encoded(), b.Size, content)
		content.Close() // it was only read
		if file.Err() != nil {
			return file.Err()
		}
		m.Uploads++
		m.UploadBytes += b.Size
	}
	return nil
}
