package uploads

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"

	"mezzo/api/errs"
	"mezzo/api/limits/intake"
	"mezzo/api/mezzo/refusal"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
	"mezzo/internal/supervise"
)

// The kinds of resources in the OCI distribution protocol.
const (
	kindManifest = "/manifests/"
	kindSession  = "/blobs/uploads/"
	kindBlob     = "/blobs/"
)

// resource is what a path of the OCI distribution protocol names: /NAME/KIND/REFERENCE.
type resource struct {
	kind    string
	image   uploads.Image // always has Name; a blob has Digest, and a manifest has Digest or Tag
	session string        // the ID of a session; empty to begin one
}

// parseResource parses a path below the protocol's root.
//
// Errors: errs.NotFound, errs.Invalid.
func parseResource(path string) (res resource, err error) {
	if strings.HasSuffix(path, strings.TrimSuffix(kindSession, "/")) {
		path += "/"
	}
	slash := strings.LastIndexByte(path, '/')
	parent, reference := path[:slash+1], path[slash+1:]
	for _, res.kind = range []string{kindManifest, kindSession, kindBlob} {
		name, ok := strings.CutSuffix(parent, res.kind)
		if !ok {
			continue
		}
		name = strings.TrimPrefix(name, "/")
		switch {
		case res.kind == kindSession:
			res.session = reference
			res.image, err = uploads.ParseImage(name + ":latest")
		case res.kind == kindBlob || strings.Contains(reference, ":"):
			res.image, err = uploads.ParseImage(name + "@" + reference)
		default:
			res.image, err = uploads.ParseImage(name + ":" + reference)
		}
		if err == nil && res.image.Name != name {
			err = fmt.Errorf("name %.200q is not that of a repository: %w", name, errs.Invalid)
		}
		return res, err
	}
	return res, fmt.Errorf("no endpoint at this path; the masters serve manifests and blobs: %w", errs.NotFound)
}

// ownerOf returns the principal in a request's OwnerHeader, or else the fallback.
func ownerOf(r *http.Request) (string, error) {
	value := r.Header.Get(uploads.OwnerHeader)
	if value == "" {
		return "", nil
	}
	owner, err := url.QueryUnescape(strings.TrimPrefix(value, "="))
	if err != nil || value[0] != '=' {
		return "", fmt.Errorf("header %s: want = and a principal, escaped as in a URL: %w", uploads.OwnerHeader, errs.Invalid)
	}
	return owner, nil
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

var errMethod = fmt.Errorf("this path does not take that method: %w", errs.Unsupported)

// refuse answers with an error in the format of the OCI distribution protocol.
func (s *Store) refuse(w http.ResponseWriter, r *http.Request, err error) {
	httpserve.Explain(w, err)
	status, code := httpserve.Status(refusal.OCI, err), "DENIED"
	subject := "BLOB"
	if strings.Contains(r.URL.Path, kindManifest) {
		subject = "MANIFEST"
	} else if strings.Contains(r.URL.Path, kindSession) {
		subject = "BLOB_UPLOAD"
	}
	switch {
	case errors.Is(err, errs.Corrupt):
		code = "DIGEST_INVALID"
	case status == http.StatusNotFound:
		code = subject + "_UNKNOWN"
	case status == http.StatusBadRequest && subject != "BLOB":
		code = subject + "_INVALID"
	case status == http.StatusMethodNotAllowed:
		code = "UNSUPPORTED"
	case status == http.StatusServiceUnavailable:
		code = "UNAVAILABLE"
	case status == http.StatusInternalServerError:
		s.log.Error("can't serve a request for uploads", "err", err)
	}
	respondJSON(w, status, uploads.Errors{Errors: []uploads.Error{{Code: code, Message: errs.Text(err)}}})
}

func respondJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the caller is gone
}

// respondFile answers with this master's file of a blob, or a range of it. It does not read the file for a
// HEAD request.
func (s *Store) respondFile(w http.ResponseWriter, r *http.Request, d digest.Digest, size int64, mediaType string) error {
	var content io.ReadSeeker = io.NewSectionReader(strings.NewReader(""), 0, size)
	if r.Method != http.MethodHead {
		var f io.ReadSeekCloser
		err := patiently(w, r, func(context.Context) (err error) {
			f, err = s.open(d)
			return err
		})
		if err != nil {
			return err
		}
		defer f.Close()
		content = f
	}
	if mediaType == "" {
		mediaType = "application/octet-stream"
	}
	w.Header().Set("Content-Type", mediaType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Docker-Content-Digest", d.String())
	http.ServeContent(w, r, "", time.Time{}, content)
	return nil
}

// processingInterval is the time between two responses 102 Processing.
const processingInterval = 5 * time.Second

// patiently runs work, which may take long and must not use w. Meanwhile it shows a client that has asked for
// it that the master is alive. The request's body must have been read.
func patiently(w http.ResponseWriter, r *http.Request, work func(context.Context) error) error {
	intake.EndTurn(r.Context())
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // its expiry would cancel the request
	done := make(chan error, 1)
	ctx := r.Context()
	supervise.Go(ctx, func() { done <- supervise.Catch(ctx, func() error { return work(ctx) }) })
	ticker := time.NewTicker(processingInterval)
	defer ticker.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-ticker.C:
			_ = control.SetWriteDeadline(time.Now().Add(liveness.CallTimeout))
			if r.Header.Get("Prefer") == uploads.PreferProcessing {
				w.WriteHeader(http.StatusProcessing)
			}
		}
	}
}

// steadyBody reads the body of a request for as long as bytes keep coming.
type steadyBody struct {
	body    io.Reader
	control *http.ResponseController
}

func (b steadyBody) Read(p []byte) (int, error) {
	deadline := time.Now().Add(liveness.CallTimeout)
	_ = b.control.SetReadDeadline(deadline)
	_ = b.control.SetWriteDeadline(deadline) // HTTP/2 ends a stream when it expires
	n, err := b.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("read the upload: %w: %w", err, errs.Invalid)
	}
	return n, err
}
