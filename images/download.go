package images

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/api/errs"
)

// download reads one blob from a pull's repository. After a failure it continues at its offset, with the pull's next attempt.
// It returns io.EOF only if all bytes match the digest.
type download struct {
	ctx      context.Context
	pull     *pull
	blob     ocispec.Descriptor
	verifier digest.Verifier // has seen the first offset bytes
	offset   int64
	end      error // what all further reads return; nil before

	attempt *attempt      // which has opened body
	body    io.ReadCloser // nil before the first read, and after a failure
}

// open implements layerSource, and also serves for metadata.
func (p *pull) open(ctx context.Context, blob ocispec.Descriptor) (io.ReadCloser, error) {
	if err := blob.Digest.Validate(); err != nil {
		return nil, fmt.Errorf("the image lists the blob %.80q: %w: %w", blob.Digest, err, errs.Invalid)
	}
	return &download{ctx: ctx, pull: p, blob: blob, verifier: blob.Digest.Verifier()}, nil
}

func (d *download) Read(p []byte) (n int, err error) {
	for n == 0 && d.end == nil && len(p) > 0 {
		n, err = d.receive(p[:min(int64(len(p)), d.blob.Size-d.offset)])
		_, _ = d.verifier.Write(p[:n]) // it never fails
		d.offset += int64(n)
		d.pull.done.Add(int64(n))
		switch {
		case d.offset == d.blob.Size || err == io.EOF: //nolint:errorlint // a request can fail with a wrapped io.EOF
			d.end = d.verdict()
		case err != nil:
			_ = d.Close() // it was only read
			d.end = d.pull.retry(d.ctx, d.attempt, err)
		}
	}
	return n, d.end
}

func (d *download) verdict() error {
	if d.offset != d.blob.Size || !d.verifier.Verified() {
		return fmt.Errorf("the received data does not match its digest %s: %w", d.blob.Digest, errs.Corrupt)
	}
	return io.EOF
}

func (d *download) receive(p []byte) (int, error) {
	if d.body == nil {
		d.attempt = d.pull.current()
		if err := d.connect(); err != nil {
			return 0, err
		}
	}
	return d.body.Read(p)
}

func (d *download) connect() error {
	if int64(len(d.blob.Data)) == d.blob.Size { // a manifest may contain a small blob
		d.body = io.NopCloser(bytes.NewReader(d.blob.Data))
		return nil
	}
	body, err := d.attempt.fetcher.Fetch(d.ctx, d.blob)
	if err != nil {
		return err
	}
	d.body = body
	seeker, ok := body.(io.Seeker)
	if !ok {
		return errors.New("images: containerd's client can't continue a download")
	}
	_, err = seeker.Seek(d.offset, io.SeekStart)
	return err
}

func (d *download) Close() error {
	body := d.body
	d.body = nil
	if body == nil {
		return nil
	}
	return body.Close()
}
