package images

import (
	"context"
	"hash"
	"io"
	"sync"

	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// digestVerifier hashes the bytes that a registry sends during one pull, over all its attempts. containerd can't
// tell what the registry really has: it skips blobs that are already stored, and resumes downloads that
// other pulls began. The zero value is ready to use.
type digestVerifier struct {
	mu    sync.Mutex
	blobs map[digest.Digest]*delivery
}

// delivery is what a registry has sent of one blob.
type delivery struct {
	hash     hash.Hash // of the first size bytes
	size     int64
	complete bool // the bytes match the blob's digest
}

// note records that p arrived at this offset of a blob. It ignores bytes that it has seen, and bytes
// after a gap.
func (v *digestVerifier) note(desc ocispec.Descriptor, offset int64, p []byte) {
	v.mu.Lock()
	defer v.mu.Unlock()
	d := v.blobs[desc.Digest]
	if d == nil {
		if v.blobs == nil {
			v.blobs = make(map[digest.Digest]*delivery)
		}
		d = &delivery{hash: desc.Digest.Algorithm().Hash()}
		v.blobs[desc.Digest] = d
	}
	seen := d.size - offset
	if d.complete || seen < 0 || seen >= int64(len(p)) {
		return
	}
	d.hash.Write(p[seen:])
	d.size += int64(len(p)) - seen
	if d.size < desc.Size {
		return
	}
	d.complete = digest.NewDigest(desc.Digest.Algorithm(), d.hash) == desc.Digest
	if !d.complete { // the next download starts over
		delete(v.blobs, desc.Digest)
	}
}

// received returns how many bytes from the start of a blob have arrived, and whether they are the blob.
func (v *digestVerifier) received(blob digest.Digest) (size int64, complete bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if d := v.blobs[blob]; d != nil {
		return d.size, d.complete
	}
	return 0, false
}

// verifyingResolver shows all downloads to a verifier, and remembers what the reference resolved to.
type verifyingResolver struct {
	remotes.ResolverWithOptions
	verifier *digestVerifier
	target   ocispec.Descriptor // the result of Resolve
}

func (r *verifyingResolver) Resolve(ctx context.Context, ref string) (name string, _ ocispec.Descriptor, err error) {
	name, r.target, err = r.ResolverWithOptions.Resolve(ctx, ref)
	return name, r.target, err
}

func (r *verifyingResolver) Fetcher(ctx context.Context, ref string) (remotes.Fetcher, error) {
	base, err := r.ResolverWithOptions.Fetcher(ctx, ref)
	return remotes.FetcherFunc(func(ctx context.Context, desc ocispec.Descriptor) (io.ReadCloser, error) {
		if err := desc.Digest.Validate(); err != nil {
			return nil, err
		}
		body, err := base.Fetch(ctx, desc)
		if err != nil {
			return nil, err
		}
		b := &verifyingBody{ReadCloser: body, verifier: r.verifier, desc: desc}
		if seeker, ok := body.(io.Seeker); ok {
			return seekableBody{b, seeker}, nil
		}
		return b, nil
	}), err
}

// verifyingBody is the download of one blob.
type verifyingBody struct {
	io.ReadCloser
	verifier *digestVerifier
	desc     ocispec.Descriptor
	offset   int64 // of the next Read
}

func (b *verifyingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.verifier.note(b.desc, b.offset, p[:n])
	b.offset += int64(n)
	return n, err
}

// seekableBody lets containerd's client resume a download.
type seekableBody struct {
	*verifyingBody
	seeker io.Seeker
}

func (b seekableBody) Seek(offset int64, whence int) (int64, error) {
	position, err := b.seeker.Seek(offset, whence)
	if err == nil {
		b.offset = position
	}
	return position, err
}
