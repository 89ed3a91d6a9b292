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

// download writes the content of u to w and counts the bytes in m. If a server fails, or stalls for
// Config.StallTimeout, download starts over a few times.
//
// If w is a file in the cache, cacheBytes is the cache's capacity, and a source that announces a
// larger size fails with errFull before anything is copied. Otherwise cacheBytes is 0.
func (f *Fetcher) download(ctx context.Context, j Job, u uri, m *meter, cacheBytes int64, w target) error {
	retries := transfer.NewRetries(f.backoff)
	m.setWaitsFor("waiting for data")
	for {
		attemptCtx, guard := transfer.NewGuard(ctx, f.cfg.StallTimeout)
		err := guard.Explain(f.attempt(attemptCtx, guard, j, u, m, cacheBytes, w))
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
		f.cfg.Log.Warn("download failed; retrying", "uri", u.String(), "wait", wait, "err", err)
		m.setWaitsFor(errs.Text(err) + "; retrying")
		if err := errors.Join(rewind(w), pause.For(ctx, wait)); err != nil {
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

// attempt tries a download once: it opens the source, copies it to w, and verifies its checksum and
// length.
func (f *Fetcher) attempt(ctx context.Context, guard *transfer.Guard, j Job, u uri, m *meter, cacheBytes int64, w io.Writer) (err error) {
	src, err := f.openSource(ctx, guard, j, u, m)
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
	if cacheBytes > 0 && src.size > cacheBytes {
		return errFull
	}
	m.copied.Store(0) // the Hadoop client, or an attempt to fill the cache, may already have counted bytes
	m.total.Store(src.size)
	body := guard.Reader(src)
	if u.sum.newHash == nil { // the URI has no checksum
		err = copyAll(ctx, w, body, m)
	} else {
		h := u.sum.newHash()
		if err = copyAll(ctx, io.MultiWriter(w, h), body, m); err == nil {
			err = u.sum.verify(h)
		}
	}
	if got := m.copied.Load(); err == nil && src.size >= 0 && got != src.size {
		err = fmt.Errorf("the download ended after %d of %d bytes: %w", got, src.size, errs.Unavailable)
	}
	return err
}

// openSource opens the content of u with the protocol that u requires.
func (f *Fetcher) openSource(ctx context.Context, guard *transfer.Guard, j Job, u uri, m *meter) (stream, error) {
	switch u.kind {
	case kindHTTP:
		return f.openHTTP(ctx, u)
	case kindFTP:
		return openFTP(ctx, u)
	case kindHadoop:
		return f.openHadoop(ctx, guard, j, u, m)
	default:
		return f.openLocal(j, u)
	}
}

// copyAll copies src to w until EOF or until ctx is done. It counts the bytes in m, which may be
// nil.
func copyAll(ctx context.Context, w io.Writer, src io.Reader, m *meter) error {
	buf := make([]byte, 128<<10)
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
