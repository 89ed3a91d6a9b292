package backup

import (
	"context"
	"net/http"
	"time"

	api "mezzo/api/backup"
	"mezzo/components/uploads"
	"mezzo/internal/deadline"
	"mezzo/internal/liveness"
	"mezzo/replog/state"
)

// take answers with a backup. The log is locked only while the list of its variables is copied. take returns an error
// only before the answer begins. After that, the client notices a failure by the missing checksums.
func (s *Server) take(w http.ResponseWriter, r *http.Request, term *state.Term) error {
	variables, err := term.Snapshot(r.Context())
	if err != nil {
		return err
	}
	listed := uploads.Listed(variables)
	release, err := s.deps.Uploads.Hold(listed)
	if err != nil {
		return err
	}
	defer release()
	m := api.Manifest{Taken: time.Now().UTC(), Release: s.deps.Release, Masters: s.deps.Ensemble.Masters(), Variables: len(variables)}
	for _, v := range variables {
		m.Position = max(m.Position, v.Version())
	}
	chunks, err := state.Encode(variables)
	if err != nil {
		return err
	}
	var sealed []byte
	if s.deps.SealKey != nil {
		a := s.deps.Authority()
		m.Authority = string(a.Signer())
		if sealed, err = a.Seal(*s.deps.SealKey); err != nil {
			return err
		}
	}
	s.deps.Guard().AuditChange(r, "took a backup, with the cluster's keys")
	w.Header().Set("Content-Type", "application/x-tar")
	w.Header().Set("Cache-Control", "no-store")
	deadline.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
		file := api.NewWriter(w, m.Taken)
		if sealed != nil {
			file.AddKeys(sealed, s.deps.SealKey[:])
		}
		for _, chunk := range chunks {
			file.AddVariables(chunk)
		}
		err := s.addUploads(r.Context(), file, listed, &m)
		if err == nil {
			err = file.Close(m)
		}
		if err != nil {
			s.deps.Log.Warn("a backup was not completed", "to", r.RemoteAddr, "err", err)
		}
	}), liveness.StallTimeout).ServeHTTP(w, r)
	return nil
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
