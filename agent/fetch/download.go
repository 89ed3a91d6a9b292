package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"

	"mezzo/api/errs"
	"mezzo/internal/liveness/transfer"
	"mezzo/internal/pause"
)

// errFull reports that the cache has no room. The content is then downloaded into the sandbox directly.
var errFull = errors.New("does not fit into the cache")

// stream is the open content of a URI, whatever its protocol.
type stream struct {
	io.ReadCloser
	size int64 // negative if unknown
}

// download writes the content of the URI to a target, and counts the bytes. If a server fails, or stalls for
// Config.StallTimeout, download starts over a few times.
//
// A source that announces a size beyond the cache's capacity fails with errFull before anything is copied
// into the cache.
func (w *worker) download(ctx context.Context, to target) error {
	u, m := w.uri, w.meter
	retries := transfer.NewRetries(w.Backoff)
	m.setWaitsFor("waiting for data")
	for {
		attemptCtx, guard := transfer.NewGuard(ctx, w.StallTimeout)
		err := guard.Explain(w.attempt(attemptCtx, guard, to))
		guard.Stop()
		// The Hadoop client has its own retries.
		if !errors.Is(err, errs.Unavailable) || ctx.Err() != nil || u.kind != kindHTTP && u.kind != kindFTP {
			return err
		}
		failure := transfer.OfError(err)
		if failure == nil {
			return err
		}
		wait, again := retries.Next(failure)
		if !again {
			return err
		}
		m.setWaitsFor(errs.Text(err) + "; retrying")
		if err := errors.Join(w.out.send(retryMessage, []byte(errs.Text(err))), rewind(to), pause.For(ctx, wait)); err != nil {
			return err
		}
	}
}

// target is the file that a download writes.
type target interface {
	io.WriteSeeker
	Truncate(size int64) error
}

// rewind empties w.
func rewind(w target) error {
	_, err := w.Seek(0, io.SeekStart)
	return errors.Join(err, w.Truncate(0))
}

// attempt tries a download once: it opens the source, copies it, and verifies its checksum and
// length.
func (w *worker) attempt(ctx context.Context, guard *transfer.Guard, to io.Writer) (err error) {
	u, m := w.uri, w.meter
	src, err := w.openSource(ctx, guard)
	if err != nil {
		return err
	}
	defer func() {
		// Closing may wait for the server's last reply, so restart the guard, which
		// its Reader leaves paused.
		guard.Reset()
		if cerr := src.Close(); err == nil {
			err = cerr
		}
	}()
	if w.CacheBytes > 0 && src.size > w.CacheBytes {
		return errFull
	}
	m.copied.Store(0) // the Hadoop client or an earlier attempt may already have counted bytes
	m.total.Store(src.size)
	body := guard.Reader(src)
	if u.sum.newHash == nil { // the URI has no checksum
		err = copyAll(ctx, to, body, m)
	} else {
		h := u.sum.newHash()
		if err = copyAll(ctx, io.MultiWriter(to, h), body, m); err == nil {
			err = u.sum.verify(h)
		}
	}
	if got := m.copied.Load(); err == nil && src.size >= 0 && got != src.size {
		err = fmt.Errorf("the download ended after %d of %d bytes: %w", got, src.size, errs.Unavailable)
	}
	return err
}

// openSource opens the content of the URI with the protocol that it requires.
func (w *worker) openSource(ctx context.Context, guard *transfer.Guard) (stream, error) {
	switch w.uri.kind {
	case kindHTTP:
		return w.openHTTP(ctx)
	case kindFTP:
		return w.openFTP(ctx)
	case kindHadoop:
		return w.openHadoop(ctx, guard)
	default:
		return w.openLocal()
	}
}

// copyAll copies src to w until EOF or until ctx is done. It counts the bytes in m, which may be
// nil.
func copyAll(ctx context.Context, w io.Writer, src io.Reader, m *meter) error {
	buf := make([]byte, maxBodyBytes)
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		n, err := src.Read(buf)
		if n > 0 {
			if _, err := w.Write(buf[:n]); err != nil {
				return err
			}
			if m != nil {
				m.copied.Add(int64(n))
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
