package uploads

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/opencontainers/go-digest"

	"mezzo/access/authority"
	"mezzo/access/channel"
	"mezzo/api/errs"
	"mezzo/api/mezzo/uploads"
	"mezzo/uploads/catalog"
)

// ServeMachine serves uploads.MachinePath to agents and other masters. Every master serves it. It needs no login,
// but a machine's certificate.
func (s *Store) ServeMachine(w http.ResponseWriter, r *http.Request) {
	path, forAgents := strings.CutPrefix(r.URL.Path, uploads.AgentPath)
	kind := authority.Master
	if forAgents {
		kind = authority.Agent
	}
	if s.deps.NeedCertificates && channel.From(r.Context()).Machine.Kind != kind {
		s.deps.Guard().Forbid(w, r, "only a machine that joined this cluster as %s may do this; people use `mezzo image`", kind)
		return
	}
	w.Header().Set("Docker-Distribution-API-Version", "registry/2.0")
	var err error
	if forAgents {
		err = s.serveAgent(w, r, path)
	} else {
		err = s.serveMaster(w, r)
	}
	if err != nil {
		s.refuse(w, r, err)
	}
}

// serveAgent serves a manifest or blob of the principal that the agent names. Only the leader knows the current
// tags, and that an upload does not exist. A follower answers 503 instead, and so does a master that lacks the
// file. The agent then asks the next one.
func (s *Store) serveAgent(w http.ResponseWriter, r *http.Request, path string) error {
	owner, err := ownerOf(r)
	if err != nil {
		return err
	}
	res, err := parseResource(path)
	if err != nil {
		return err
	}
	if !isRead(r) || res.kind == kindSession {
		return errMethod
	}
	d, b, err := s.find(r.Context(), owner, res)
	if err != nil {
		return err
	}
	if !s.disk.has(d) {
		s.nudgeMaintain()
		if res.image.Digest != "" || s.obtain(r.Context(), d, b.Size) != nil { // no other master can resolve a tag
			return fmt.Errorf("this master has no copy of %s yet: %w", d, errs.Unavailable)
		}
	}
	return s.respondFile(w, r, d, b.Size, b.MediaType)
}

// find returns an owner's record of a manifest or a blob.
//
// Errors: errs.NotFound; errs.Unavailable if only the leader can know.
func (s *Store) find(ctx context.Context, owner string, res resource) (d digest.Digest, b catalog.Blob, err error) {
	t, notLeading := s.leading()
	if d = res.image.Digest; d == "" {
		if notLeading != nil {
			return "", b, notLeading
		}
		if d, err = t.resolve(ctx, owner, res.image); err != nil {
			return "", b, err
		}
	}
	v := s.deps.Variables.Get(catalog.BlobVariable(owner, d))
	if v.Version() != 0 {
		change, err := catalog.Decode(v.Name(), v.Value())
		if err != nil {
			return "", b, err
		}
		if res.kind == kindBlob || change.Blob.MediaType != "" {
			return d, *change.Blob, nil
		}
	}
	if notLeading != nil || t.confirm(ctx) != nil {
		return "", b, errNotLeading
	}
	return "", b, uploads.NotFound(owner, d.String())
}

// serveMaster serves the paths in peers.go.
func (s *Store) serveMaster(w http.ResponseWriter, r *http.Request) error {
	path, isPost := r.URL.Path, r.Method == http.MethodPost
	switch {
	case strings.HasPrefix(path, filePath) && isRead(r):
		d, err := uploads.ParseDigest(path[len(filePath):])
		if err != nil {
			return err
		}
		if !s.disk.has(d) {
			return fmt.Errorf("this master has no copy of %s: %w", d, errs.NotFound)
		}
		return s.respondFile(w, r, d, 0, "")
	case strings.HasPrefix(path, copyPath) && isPost:
		d, err := uploads.ParseDigest(path[len(copyPath):])
		size, sizeErr := strconv.ParseUint(r.URL.Query().Get("size"), 10, 62)
		if errors.Join(err, sizeErr) != nil {
			return fmt.Errorf("want a digest and a size: %w", errs.Invalid)
		}
		return patiently(w, r, func(ctx context.Context) error { return s.obtain(ctx, d, int64(size)) })
	case path == unusedPath && isPost:
		return s.serveUnused(w, r)
	case path == statusPath && isRead(r):
		respondJSON(w, http.StatusOK, s.status.Load())
		return nil
	}
	return fmt.Errorf("no endpoint at this path: %w", errs.NotFound)
}

func (s *Store) serveUnused(w http.ResponseWriter, r *http.Request) error {
	t, err := s.leading()
	if err != nil {
		return err
	}
	var candidates []digest.Digest
	if err := into(&candidates)(r.Body); err != nil {
		return fmt.Errorf("want a list of digests: %w", errs.Invalid)
	}
	unused, err := t.unused(r.Context(), candidates)
	if err == nil {
		respondJSON(w, http.StatusOK, unused)
	}
	return err
}
