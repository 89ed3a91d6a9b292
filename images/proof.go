package images

// containerd stores each blob and each snapshot once, and finds them by digest. A tenant that knows the
// digests of a private image could name them in a manifest on its own registry, and the pull would
// succeed without a download. So each pull ends with a proof that its repository has all of the image:
//
//   - The repository has delivered every blob, now or earlier, or the blob is public.
//   - Every layer unpacks to the diff ID that the configuration lists, which selects the snapshot. It
//     must be an archive, because the diff ID of a short text can be the name of any snapshot.
//
// For example, ann pulls r.example/ann/app, whose first layer is that of the public debian. That layer
// needs no download. bob's registry then serves her manifest. The agent asks it for her configuration,
// although that is stored, and the pull fails.

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	ctdimages "github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
	"mezzo/internal/tenantfs/tarball"
)

// labelPublic marks a blob that a registry has delivered without a task's Credentials.
const labelPublic = "mezzo/public"

// sourceLabel returns the label of blobs that the repository of ref has delivered. Registries authorize
// by repository, so anyone who can resolve a name there could download these blobs.
func sourceLabel(ref Ref) string { return hashedLabel("mezzo/source.", ref.repository()) }

// proof checks one pulled image. It is a content.Provider that proves each blob before it is read.
type proof struct {
	store     *Store
	ref       Ref
	anonymous bool // anyone could make this pull
	verifier  *digestVerifier
	fetcher   remotes.Fetcher // downloads from the repository, in view of the verifier
}

// prove checks that the registry behind r has all of the image that r has resolved and pulled.
func (s *Store) prove(ctx context.Context, job pullJob, r *verifyingResolver) error {
	fetcher, err := r.Fetcher(ctx, job.ref.name)
	if err != nil {
		return err
	}
	p := &proof{store: s, ref: job.ref, anonymous: !job.private(), verifier: r.verifier, fetcher: fetcher}
	manifest, err := ctdimages.Manifest(ctx, p, r.target, s.platform) // as Store.read selects it
	if err != nil {
		return err
	}
	blob, err := content.ReadBlob(ctx, p, manifest.Config)
	if err != nil {
		return err
	}
	var config ocispec.Image
	if err := json.Unmarshal(blob, &config); err != nil {
		return fmt.Errorf("image config %s: %w: %w", manifest.Config.Digest, err, errs.Corrupt)
	}
	layers := slices.DeleteFunc(manifest.Layers, func(d ocispec.Descriptor) bool { return !ctdimages.IsLayerType(d.MediaType) })
	if len(layers) != len(config.RootFS.DiffIDs) {
		return fmt.Errorf("the image's manifest and configuration list different numbers of layers: %w", errs.Invalid)
	}
	for i, layer := range layers {
		if err := p.checkLayer(ctx, layer, config.RootFS.DiffIDs[i]); err != nil {
			return err
		}
	}
	return nil
}

// ReaderAt implements content.Provider, for the metadata of the image.
func (p *proof) ReaderAt(ctx context.Context, desc ocispec.Descriptor) (content.ReaderAt, error) {
	if _, err := p.store.metadataSize(ctx, desc); err != nil {
		return nil, err
	}
	if _, err := p.checkBlob(ctx, desc); err != nil {
		return nil, err
	}
	return p.store.client.ContentStore().ReaderAt(ctx, desc)
}

// checkBlob checks that a blob is public or that the repository has it, and notes that in its labels.
func (p *proof) checkBlob(ctx context.Context, desc ocispec.Descriptor) (content.Info, error) {
	blobs := p.store.client.ContentStore()
	info, err := blobs.Info(ctx, desc.Digest)
	if errdefs.IsNotFound(err) { // the pull skips a layer whose snapshot exists
		if err = remotes.Fetch(ctx, blobs, p.fetcher, desc); err == nil || errdefs.IsAlreadyExists(err) {
			info, err = blobs.Info(ctx, desc.Digest)
		}
	}
	if err != nil || info.Labels[labelPublic] != "" {
		return info, err
	}
	label := sourceLabel(p.ref)
	if _, delivered := p.verifier.received(desc.Digest); !delivered {
		if info.Labels[label] != "" {
			return info, nil
		}
		if err := p.download(ctx, desc, info.Size); err != nil {
			return info, err
		}
	}
	if p.anonymous {
		label = labelPublic
	}
	return info, p.store.markBlob(ctx, info, label)
}

// download lets the verifier see the rest of a stored blob, which has this many bytes.
func (p *proof) download(ctx context.Context, desc ocispec.Descriptor, size int64) error {
	desc.Size = size
	p.verifier.note(desc, 0, desc.Data) // a manifest may contain a small blob
	offset, complete := p.verifier.received(desc.Digest)
	if complete {
		return nil
	}
	body, err := p.fetcher.Fetch(ctx, desc)
	if err != nil {
		return err
	}
	defer body.Close()
	if seeker, ok := body.(io.Seeker); ok {
		if _, err := seeker.Seek(offset, io.SeekStart); err != nil {
			return err
		}
	}
	if _, err := io.Copy(io.Discard, io.LimitReader(body, size)); err != nil {
		return err
	}
	if _, complete := p.verifier.received(desc.Digest); !complete {
		return fmt.Errorf("the received data does not match its digest %s: %w", desc.Digest, errs.Corrupt)
	}
	return nil
}

// checkLayer checks a layer's blob, and that it unpacks to diffID. containerd notes the diff ID of each
// layer that it has unpacked, so this rarely has to read the layer.
//
// The name of a snapshot is the hash of a short text: its parent's name and its layer's diff ID (OCI image specification,
// "Layer ChainID"). If that text counted as a layer, an image with only this layer would get the snapshot. inspect refuses
// it, because it is not a tar archive.
func (p *proof) checkLayer(ctx context.Context, layer ocispec.Descriptor, diffID digest.Digest) error {
	if err := diffID.Validate(); err != nil {
		return fmt.Errorf("the image's configuration lists the layer %.80q: %w: %w", diffID, err, errs.Invalid)
	}
	info, err := p.checkBlob(ctx, layer)
	if err != nil || info.Labels[labels.LabelUncompressed] == diffID.String() {
		return err
	}
	digester := digest.Canonical.Digester()
	if err := p.store.guard.inspect(ctx, layer, digester.Hash(), func(context.Context, tarball.Cost) error { return nil }); err != nil {
		return err
	}
	got := digester.Digest()
	if got != diffID {
		return fmt.Errorf("layer %s is not the one that the image's configuration lists: %w", layer.Digest, errs.Invalid)
	}
	return p.store.labelBlob(ctx, layer.Digest, labels.LabelUncompressed, got.String())
}
