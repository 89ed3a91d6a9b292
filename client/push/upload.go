package push

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/bundle"
	"mezzo/internal/httpcall"
)

// upload is an image or a bundle that is ready to be sent.
type upload struct {
	label     string // for Progress.Name
	name, tag string // the tag is for the last manifest
	blobs     []blob
	manifests []manifest        // an index comes after its manifests
	keys      map[string]string // as in bundle.Archive

	mostlyPresent bool // it has many blobs, of which the masters usually have most
}

// blob is a layer, a configuration or a bundle.
type blob struct {
	digest digest.Digest
	size   int64
	write  func(io.Writer) error // writes the content; each attempt calls it
}

// manifest is an encoded manifest or index.
type manifest struct {
	mediaType string
	content   []byte
}

func (m manifest) descriptor() ocispec.Descriptor {
	return ocispec.Descriptor{MediaType: m.mediaType, Digest: digest.FromBytes(m.content), Size: int64(len(m.content))}
}

// Bundle uploads a bundle, unless the masters have it. They keep it for an hour by default, and after that
// while a task or a service refers to it.
func (c *Client) Bundle(ctx context.Context, a *bundle.Archive) error {
	return c.push(ctx, bundleUpload(a))
}

// NamedBundle uploads a bundle and tags it, so that the masters keep it until Remove.
func (c *Client) NamedBundle(ctx context.Context, a *bundle.Archive, name uploads.Image) error {
	u := bundleUpload(a)
	u.name, u.tag = name.Name, name.Tag
	if err := u.addManifest(uploads.BundleType); err != nil {
		return err
	}
	return c.push(ctx, u)
}

// addManifest adds a manifest whose layers are the blobs of u, and its empty configuration.
func (u *upload) addManifest(artifactType string) error {
	empty := ocispec.DescriptorEmptyJSON
	m := ocispec.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest, ArtifactType: artifactType, Config: empty,
	}
	for _, b := range u.blobs {
		m.Layers = append(m.Layers, ocispec.Descriptor{MediaType: ocispec.MediaTypeImageLayer, Digest: b.digest, Size: b.size})
	}
	content, err := json.Marshal(m)
	u.blobs = append(u.blobs, blob{empty.Digest, empty.Size, func(w io.Writer) error { _, err := w.Write(empty.Data); return err }})
	u.manifests = []manifest{{ocispec.MediaTypeImageManifest, content}}
	return err
}

func bundleUpload(a *bundle.Archive) upload {
	return upload{label: a.Source, name: uploads.BundleRepository, blobs: []blob{{a.Bundle.Digest, a.Size, a.Write}}, keys: a.Keys}
}

// push uploads u, and starts over if the leader fails.
func (c *Client) push(ctx context.Context, u upload) error {
	if err := c.checkKeys(ctx, u); err != nil {
		return err
	}
	m := &meter{report: c.Report}
	err := c.atLeader(ctx, func(l leader) error {
		err := l.sendAll(ctx, u, m)
		if errors.Is(err, errs.NotFound) { // a new term has ended the session, or `mezzo image rm` has removed a shared layer
			return fmt.Errorf("%s: %w", errs.Text(err), errs.Unavailable)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("upload %s: %w", u.label, err)
	}
	m.update(func(p *Progress) { p.Done = true })
	return nil
}

// sendAll sends the blobs that the masters lack, and then the manifests.
func (l leader) sendAll(ctx context.Context, u upload, m *meter) error {
	m.update(func(p *Progress) {
		*p = Progress{Name: u.label}
		for _, b := range u.blobs {
			p.TotalBytes += b.size
		}
	})
	present := make([]bool, len(u.blobs))
	if u.mostlyPresent {
		present = l.findPresent(ctx, u.name, u.blobs)
	}
	for i, b := range u.blobs {
		if present[i] {
			m.update(func(p *Progress) { p.PresentBytes += b.size })
		} else if err := l.sendBlob(ctx, u.name, b, m); err != nil {
			return err
		}
	}
	for i, mf := range u.manifests {
		reference := mf.descriptor().Digest.String()
		if i == len(u.manifests)-1 && u.tag != "" {
			reference = u.tag
		}
		_, err := l.send(ctx, httpcall.Request{
			Method: http.MethodPut, Path: manifestPath(u.name, reference), Header: http.Header{"Content-Type": {mf.mediaType}},
			Stream: bytes.NewReader(mf.content), Size: int64(len(mf.content)),
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// sendBlob asks the leader to keep its copy of a blob, and sends the blob if there is none. The size lets the
// leader refuse a blob before it travels.
func (l leader) sendBlob(ctx context.Context, name string, b blob, m *meter) error {
	path := uploads.UserPath + "/" + name + "/blobs/uploads/?mount=" + b.digest.String() + "&size=" + strconv.FormatInt(b.size, 10)
	a, err := l.send(ctx, httpcall.Request{Method: http.MethodPost, Path: path})
	if err != nil {
		return err
	}
	if a.status == http.StatusCreated {
		m.update(func(p *Progress) { p.PresentBytes += b.size })
		return nil
	}
	if len(a.location) == 0 || a.location[0] != '/' {
		return failure.NoMaster.Errorf("the program at %s is not a master: %w", l.addr, errs.Invalid)
	}
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(b.write(w)) }()
	_, err = l.send(ctx, httpcall.Request{
		Method: http.MethodPut, Path: a.location + "?digest=" + b.digest.String(),
		Header: http.Header{"Content-Type": {"application/octet-stream"}}, Size: b.size,
		Stream: &watchedReader{Reader: r, read: func(n int) { m.update(func(p *Progress) { p.SentBytes += int64(n) }) }},
	})
	return err
}

// meter holds the progress of one upload. The HTTP transport reads bodies on its own goroutines.
type meter struct {
	report func(Progress) // may be nil

	mu       sync.Mutex
	progress Progress
}

func (m *meter) update(change func(*Progress)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.progress)
	if m.report != nil {
		m.report(m.progress)
	}
}
