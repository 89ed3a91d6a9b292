package uploads

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/opencontainers/go-digest"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/access/trail"
	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/mezzo/audit"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/httpserve"
	"mezzo/internal/supervise"
	"mezzo/uploads/catalog"
)

// ServeUser serves the OCI distribution protocol at uploads.UserPath, to callers that the guard has let in. Only
// the leader serves it.
func (s *Store) ServeUser(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Docker-Distribution-API-Version", "registry/2.0")
	if err := s.serveUser(w, r); err != nil {
		s.refuse(w, r, err)
	}
}

// userCall is one request about the uploads of one team, or of one framework's login.
type userCall struct {
	resource
	store *Store
	term  *term
	w     http.ResponseWriter
	r     *http.Request
	owner string
}

func (s *Store) serveUser(w http.ResponseWriter, r *http.Request) (err error) {
	c := &userCall{store: s, w: w, r: r}
	caller := guard.Caller(r.Context())
	if c.term, err = s.leading(); err != nil {
		return err
	}
	switch path := httpserve.Normalize(r.URL.Path, "/master"); {
	case path == uploads.UserPath && isRead(r):
		if s.deps.IsCurrent() {
			w.Header().Set(uploads.LayersHeader, strconv.Itoa(uploads.MaxLayers))
		}
		respondJSON(w, http.StatusOK, struct{}{})
		return nil
	case path == uploads.ListPath && isRead(r):
		return c.list(caller)
	}
	path := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/master"), uploads.UserPath) // a tag may end with .json
	if c.resource, err = parseResource(path); err != nil {
		return err
	}
	if r.Header.Get(uploads.OwnerHeader) == "" {
		c.owner, err = s.deps.Guard().Owner(r)
	} else {
		c.owner, err = ownerOf(r)
	}
	if err != nil {
		return err
	}
	action, serve := c.route()
	if serve == nil {
		return errMethod
	}
	if !s.deps.Guard().Allow(w, r, access.Uploads(action, c.owner)) {
		return nil
	}
	// Only a tag can come to mean other bytes. A removal by digest removes all tags of the manifest.
	if c.kind == kindManifest && !isRead(r) && (c.image.Tag != "" || action == access.RemoveUploads) {
		tag := access.Input{Team: teams.Of(c.owner), Kind: access.TagInput}
		if c.image.Tag != "" && (c.image.Digest == "" || action == access.PutUploads) {
			tag.Name = c.image.Name + ":" + c.image.Tag
		}
		if !s.deps.Guard().AllowChange(w, r, tag) {
			return nil
		}
	}
	return serve()
}

// route returns the permission that the request needs, and its handler. That is nil for an unknown method.
func (c *userCall) route() (access.Action, func() error) {
	switch method := c.r.Method; {
	case c.kind == kindSession && c.session == "" && method == http.MethodPost:
		return access.PutUploads, c.beginBlob
	case c.kind == kindSession && c.session != "":
		return access.PutUploads, c.resumeBlob
	case c.kind != kindSession && isRead(c.r):
		return access.UseUploads, c.download
	case c.kind == kindManifest && method == http.MethodPut:
		return access.PutUploads, c.putManifest
	case c.kind == kindManifest && method == http.MethodDelete:
		return access.RemoveUploads, c.remove
	}
	return "", nil
}

// enter waits until no other listing or removal of the request's account is under way. Both go through all uploads of an owner.
//
// Errors: errs.Unavailable if the request ends.
func (c *userCall) enter() (leave func(), err error) {
	if leave, err = c.store.turns.Enter(c.r.Context(), guard.Account(c.r.Context())); err != nil {
		return nil, fmt.Errorf("the request ended while it waited for others of its account: %w", errs.Unavailable)
	}
	return leave, nil
}

func (c *userCall) list(caller access.Caller) error {
	leave, err := c.enter()
	if err != nil {
		return err
	}
	defer leave()
	policy := c.store.deps.Guard().Policy()
	var describe func() uploads.List
	supervise.Locked(&c.term.mu, func() {
		describe = c.term.catalog.Lister(func(owner string) bool { return policy.Allows(caller, access.Uploads(access.ViewUploads, owner)) })
	})
	list := describe()
	for i := range list.Uploads {
		list.Uploads[i].Team = teams.Of(list.Uploads[i].Owner)
	}
	for i := range list.Owners {
		list.Owners[i].Team = teams.Of(list.Owners[i].Owner)
	}
	list.Masters = c.store.masters(c.r.Context())
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	leave() // the master charges the answer from here on
	c.w.Header().Set("Content-Type", "application/json")
	httpserve.Send(c.w, text)
	return nil
}

func (c *userCall) download() error {
	d, b, err := c.store.find(c.r.Context(), c.owner, c.resource)
	if err != nil {
		return err
	}
	c.term.touch(c.owner, d) // a client that finds a layer here will not upload it
	err = patiently(c.w, c.r, func(ctx context.Context) error { return c.store.obtain(ctx, d, b.Size) })
	if err != nil && c.r.Method == http.MethodHead {
		return uploads.NotFound(c.owner, d.String()) // so that the client uploads it again
	}
	if err != nil {
		return err
	}
	return c.store.respondFile(c.w, c.r, d, b.Size, b.MediaType)
}

// beginBlob answers a POST. With ?mount=DIGEST it succeeds at once if the owner has that blob. With ?digest= the
// body is the blob. Otherwise it begins a session.
func (c *userCall) beginBlob() error {
	query := c.r.URL.Query()
	if d, err := uploads.ParseDigest(query.Get("mount")); err == nil {
		if found, err := c.mount(d); found || err != nil {
			return err
		}
	}
	if size, err := strconv.ParseUint(query.Get("size"), 10, 62); err == nil {
		if err := c.term.with(func(all *catalog.Catalog) error { return all.Fits(c.owner, int64(size)) }); err != nil {
			return err
		}
		if err := c.store.disk.checkRoom(int64(size)); err != nil {
			return err
		}
	}
	s, err := c.term.begin(c.owner)
	if err != nil {
		return err
	}
	if query.Has("digest") {
		return c.finishBlob(s)
	}
	c.pauseBlob(s, http.StatusAccepted)
	return nil
}

// mount answers the request if the owner has a blob and its bytes still exist. It restores a majority of copies.
func (c *userCall) mount(d digest.Digest) (found bool, err error) {
	b, found := c.term.touch(c.owner, d)
	if !found {
		return false, nil
	}
	err = patiently(c.w, c.r, func(ctx context.Context) error {
		if found = c.store.obtain(ctx, d, b.Size) == nil; !found {
			return nil
		}
		return cmp.Or(c.store.replicate(ctx, d, b.Size), c.term.confirm(ctx))
	})
	if found && err == nil {
		c.created(kindBlob, d)
	}
	return found, err
}

// resumeBlob answers a request for a session.
func (c *userCall) resumeBlob() error {
	s, err := c.term.resume(c.owner, c.session)
	if err != nil {
		return err
	}
	start, _, _ := strings.Cut(c.r.Header.Get("Content-Range"), "-")
	if start != "" && start != strconv.FormatInt(s.partial.size, 10) {
		defer s.pause()
		return fmt.Errorf("the next chunk must begin at byte %d: %w", s.partial.size, errs.Conflict)
	}
	switch c.r.Method {
	case http.MethodPut:
		return c.finishBlob(s)
	case http.MethodPatch:
		if err := s.receive(c.body()); err != nil {
			s.end()
			return err
		}
		c.pauseBlob(s, http.StatusAccepted)
	case http.MethodGet:
		c.pauseBlob(s, http.StatusNoContent)
	case http.MethodDelete:
		s.end()
		c.w.WriteHeader(http.StatusNoContent)
	default:
		s.pause()
		return errMethod
	}
	return nil
}

// body returns the body of the request, which may take long to arrive.
func (c *userCall) body() io.Reader {
	intake.EndTurn(c.r.Context())
	return steadyBody{c.r.Body, http.NewResponseController(c.w)}
}

// pauseBlob answers with the place at which the client continues a session.
func (c *userCall) pauseBlob(s *session, status int) {
	c.w.Header().Set("Location", uploads.UserPath+"/"+c.image.Name+kindSession+s.id)
	c.w.Header().Set("Range", fmt.Sprintf("0-%d", max(s.partial.size-1, 0)))
	s.pause()
	c.w.WriteHeader(status)
}

// finishBlob receives the rest of a blob, and ends its session.
func (c *userCall) finishBlob(s *session) error {
	defer s.end()
	d, err := uploads.ParseDigest(c.r.URL.Query().Get("digest"))
	if err != nil {
		return err
	}
	if err := s.receive(c.body()); err != nil {
		return err
	}
	if err := patiently(c.w, c.r, func(ctx context.Context) error { return s.finish(ctx, d, catalog.Blob{}, "") }); err != nil {
		return err
	}
	c.store.deps.Guard().AuditFrequent(c.r, audit.OK, trail.Owned(audit.Do("push-layer", "image", c.image.Name), c.owner).With("digest", d))
	c.created(kindBlob, d)
	return nil
}

func (c *userCall) created(kind string, d digest.Digest) {
	c.w.Header().Set("Location", uploads.UserPath+"/"+c.image.Name+kind+d.String())
	c.w.Header().Set("Docker-Content-Digest", d.String())
	c.w.WriteHeader(http.StatusCreated)
}

func (c *userCall) putManifest() error {
	s, err := c.term.begin(c.owner) // first, because it bounds the manifests in memory
	if err != nil {
		return err
	}
	defer s.end()
	content, err := io.ReadAll(io.LimitReader(c.r.Body, uploads.MaxManifestBytes+1))
	if err != nil || len(content) > uploads.MaxManifestBytes {
		return fmt.Errorf("want a manifest of at most %d bytes: %w", uploads.MaxManifestBytes, errs.Invalid)
	}
	m, err := catalog.ParseManifest(c.r.Header.Get("Content-Type"), content)
	if err != nil {
		return err
	}
	var b catalog.Blob
	err = c.term.with(func(all *catalog.Catalog) (err error) {
		b, err = all.Describe(c.owner, m)
		return err
	})
	if err != nil {
		return err
	}
	if _, err := s.Write(content); err != nil {
		return err
	}
	b.Name = c.image.Name
	d := cmp.Or(c.image.Digest, digest.FromBytes(content))
	if err := patiently(c.w, c.r, func(ctx context.Context) error { return s.finish(ctx, d, b, c.image.Tag) }); err != nil {
		return err
	}
	c.image.Digest = d
	c.store.deps.Guard().Audit(c.r, c.action("push"))
	c.created(kindManifest, d)
	return nil
}

// action describes a change of the call's image for the audit trail.
func (c *userCall) action(verb string) audit.Action {
	return trail.Owned(audit.Do(verb, "image", c.image.Name), c.owner).With("tag", c.image.Tag).With("digest", c.image.Digest)
}

func (c *userCall) remove() error {
	leave, err := c.enter()
	if err != nil {
		return err
	}
	defer leave()
	if force, _ := strconv.ParseBool(c.r.URL.Query().Get("force")); !force {
		if err := c.checkUnused(); err != nil {
			return err
		}
	}
	removed, err := c.term.untag(c.r.Context(), c.owner, c.image)
	if err != nil {
		return err
	}
	c.store.deps.Guard().Audit(c.r, c.action("remove"))
	respondJSON(c.w, http.StatusAccepted, removed)
	return nil
}

// checkUnused returns an error if a service needs one of the tags that the request would remove.
func (c *userCall) checkUnused() error {
	var tags []string
	err := c.term.with(func(all *catalog.Catalog) error {
		_, changes, err := all.Untag(c.owner, c.image)
		for _, change := range changes {
			tags = append(tags, change.TagName)
		}
		return err
	})
	if err != nil {
		return err
	}
	// The catalog must be unlocked, because the team's scheduler may be waiting for it.
	return c.store.deps.Guard().CheckUnused(c.r.Context(), guard.Caller(c.r.Context()), teams.Of(c.owner), access.TagInput, tags...)
}
