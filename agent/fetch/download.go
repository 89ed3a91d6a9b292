package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"mezzo/internal/errs"
)

// errFull reports that the cache has no room. The content is then downloaded into the sandbox directly.
var errFull = errors.New("does not fit into the cache")

// stream is the open content of a URI, whatever its protocol.
type stream struct {
	io.ReadCloser
	size int64 // negative if unknown
}

// download writes the content of u to w and counts the bytes in m. It fails if the source stalls for
// Config.StallTimeout.
//
// If w is a file in the cache, cacheBytes is the cache's capacity, and a source that announces a
// larger size fails with errFull before anything is copied. Otherwise cacheBytes is 0.
func (f *Fetcher) download(ctx context.Context, j Job, u uri, m *meter, cacheBytes int64, w io.Writer) error {
	wd, ctx := startWatchdog(ctx, f.cfg.StallTimeout)
	defer wd.stop()
	err := f.transfer(ctx, wd, j, u, m, cacheBytes, w)
	if err != nil && ctx.Err() != nil {
		// Return the reason for the cancellation, such as a stall, rather than the resulting read error.
		return context.Cause(ctx)
	}
	return err
}

// transfer does the work of download: it opens the source, copies it to w, and verifies its checksum
// and length.
func (f *Fetcher) transfer(ctx context.Context, wd *watchdog, j Job, u uri, m *meter, cacheBytes int64, w io.Writer) (err error) {
	src, err := f.openSource(ctx, wd, j, u, m)
	if err != nil {
		return err
	}
	defer func() {
		// Closing may wait for the server's last reply, so restart the watchdog, which
		// watchedReader leaves paused.
		wd.reset()
		if cerr := src.Close(); err == nil {
			err = cerr
		}
	}()
	if cacheBytes > 0 && src.size > cacheBytes {
		return errFull
	}
	m.copied.Store(0) // the Hadoop client, or an attempt to fill the cache, may already have counted bytes
	m.total.Store(src.size)
	body := &watchedReader{Reader: src, wd: wd}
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
func (f *Fetcher) openSource(ctx context.Context, wd *watchdog, j Job, u uri, m *meter) (stream, error) {
	switch u.kind {
	case kindHTTP:
		return f.openHTTP(ctx, u)
	case kindFTP:
		return openFTP(ctx, u)
	case kindHadoop:
		return f.openHadoop(ctx, wd, j, u, m)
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

// watchdog detects stalled downloads. It cancels a context unless reset is called within the
// timeout.
type watchdog struct {
	timeout time.Duration
	timer   *time.Timer
	cancel  context.CancelCauseFunc
}

// startWatchdog returns a running watchdog and the context that it cancels. The caller must call
// stop.
func startWatchdog(ctx context.Context, timeout time.Duration) (*watchdog, context.Context) {
	ctx, cancel := context.WithCancelCause(ctx)
	stalled := fmt.Errorf("stalled: no data received for %v: %w", timeout, errs.Unavailable)
	return &watchdog{timeout: timeout, timer: time.AfterFunc(timeout, func() { cancel(stalled) }), cancel: cancel}, ctx
}

func (w *watchdog) reset() { w.timer.Reset(w.timeout) }

func (w *watchdog) stop() {
	w.timer.Stop()
	w.cancel(context.Canceled)
}

// watchedReader runs the watchdog for the duration of each Read. The watchdog is paused between
// reads, so that a slow local disk is not mistaken for a stalled server.
type watchedReader struct {
	io.Reader
	wd *watchdog
}

func (r *watchedReader) Read(p []byte) (int, error) {
	r.wd.reset()
	n, err := r.Reader.Read(p)
	r.wd.timer.Stop()
	return n, err
}
