package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path"
	"sync/atomic"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
)

// Config says how a Fetcher works.
type Config struct {
	CacheDir        string        // used by this Fetcher only; "" for no cache
	CacheBytes      int64         // most bytes in the cache; 0 means 2 GiB
	Stall           time.Duration // a download without progress for this time fails; 0 means a minute
	MaxExtractBytes int64         // most bytes that one archive may unpack to; 0 means 16 GiB
	MaxFiles        int           // most files and directories in one archive; 0 means a million
	HadoopClient    string        // program that fetches from hdfs and s3; "" to refuse these URIs
	FrameworksHome  string        // directory of relative paths; "" to refuse them
	Log             *slog.Logger  // nil logs nothing
}

// Fetcher fetches URIs for tasks. It is safe for concurrent use.
type Fetcher struct {
	cfg   Config
	web   http.RoundTripper
	cache *cache // nil if there is none

	succeeded, failed atomic.Uint64 // numbers of jobs that had URIs
	beat              time.Duration
}

// New makes a Fetcher. It empties the directory of the cache, because an earlier process may have left
// incomplete files.
//
// Errors: errs.Invalid if other users can write to that directory.
func New(c Config) (*Fetcher, error) {
	if c.CacheBytes == 0 {
		c.CacheBytes = 2 << 30
	}
	if c.Stall == 0 {
		c.Stall = time.Minute
	}
	if c.MaxExtractBytes == 0 {
		c.MaxExtractBytes = 16 << 30
	}
	if c.MaxFiles == 0 {
		c.MaxFiles = 1_000_000
	}
	if c.CacheBytes < 0 || c.Stall < 0 || c.MaxExtractBytes < 0 || c.MaxFiles < 0 {
		return nil, invalid("fetcher: a limit is negative")
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	f := &Fetcher{cfg: c, web: newTransport(), beat: time.Second}
	if c.CacheDir != "" {
		var err error
		if f.cache, err = openCache(c.CacheDir, c.CacheBytes, c.Log); err != nil {
			return nil, fmt.Errorf("fetcher: %w", err)
		}
	}
	return f, nil
}

// Job is the URIs of one container.
type Job struct {
	Sandbox  string // path of a directory that exists
	UID, GID uint32 // owner of the fetched files; local files are opened with their rights
	User     string // name of that UID; selects the supplementary groups and the user's own cache entries
	URIs     []*v1.CommandInfo_URI
	Progress func(string) // gets a short text about the progress, at most once a second for each URI; may be nil
}

// Fetch fetches the URIs of a job, one after the other. If one fails, those before it stay in the
// sandbox.
func (f *Fetcher) Fetch(ctx context.Context, j Job) (err error) {
	if len(j.URIs) > 0 {
		defer func() {
			if err != nil {
				f.failed.Add(1)
			} else {
				f.succeeded.Add(1)
			}
		}()
	}
	uris, err := parseAll(j.URIs)
	if err != nil {
		return err
	}
	for _, u := range uris {
		if err := f.supports(u); err != nil {
			return fmt.Errorf("fetch %s: %w", u, err)
		}
	}
	root, err := os.OpenRoot(j.Sandbox)
	if err != nil {
		return fmt.Errorf("fetch: %w", err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	s := sandbox{root: root, uid: int(j.UID), gid: int(j.GID)}
	for _, u := range uris {
		start := time.Now()
		if err := f.one(ctx, s, j, u); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			return fmt.Errorf("fetch %s: %w", u, err)
		}
		f.cfg.Log.Info("file fetched", "uri", u.String(), "to", u.lands, "sandbox", j.Sandbox, "took", time.Since(start))
	}
	return nil
}

// Stats are a Fetcher's counters.
type Stats struct {
	Succeeded, Failed     uint64 // numbers of jobs that had URIs
	CacheBytes, CacheUsed int64  // size and content of the cache; 0 if there is none
}

// Stats returns the current counters.
func (f *Fetcher) Stats() Stats {
	s := Stats{Succeeded: f.succeeded.Load(), Failed: f.failed.Load()}
	if c := f.cache; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		s.CacheBytes, s.CacheUsed = c.max, c.used
	}
	return s
}

// supports refuses URIs for which this agent is not configured.
func (f *Fetcher) supports(u uri) error {
	switch {
	case u.kind == hadoop && f.cfg.HadoopClient == "":
		return unsupported("this agent has no Hadoop client")
	case u.kind == relative && f.cfg.FrameworksHome == "":
		return unsupported("this agent has no directory for relative paths")
	}
	return nil
}

// one fetches one URI, and unpacks it if necessary.
func (f *Fetcher) one(ctx context.Context, s sandbox, j Job, u uri) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m := newMeter()
	stop := m.report(j.Progress, f.beat, "Fetching "+u.String())
	content, cached, err := f.content(ctx, s, j, u, m)
	stop()
	if err != nil {
		return err
	}
	defer content.Close()
	if u.archive == none {
		return nil
	}
	m = newMeter()
	defer m.report(j.Progress, f.beat, "Unpacking "+path.Base(u.lands))()
	x := &extraction{ctx: ctx, sandbox: s, dir: path.Dir(u.lands), bytes: f.cfg.MaxExtractBytes, files: f.cfg.MaxFiles, meter: m}
	if err := x.run(u, content); err != nil {
		return fmt.Errorf("unpack: %w", err)
	}
	f.cfg.Log.Debug("unpacked", "uri", u.String(), "cached", cached, "bytes", m.got.Load())
	return nil
}

// content returns the content of u, positioned at its beginning. It is a file in the sandbox, unless it is
// an archive in the cache.
func (f *Fetcher) content(ctx context.Context, s sandbox, j Job, u uri, m *meter) (file *os.File, cached bool, err error) {
	if u.cached && f.cache != nil {
		e, err := f.cache.acquire(ctx, cacheKey(j, u), m, func(ctx context.Context, w io.Writer, m *meter) error {
			return f.download(ctx, j, u, m, f.cfg.CacheBytes, w)
		})
		switch {
		case err == nil:
			defer f.cache.release(e)
			file, err := f.cache.open(e)
			if err != nil || u.archive != none {
				return file, true, err
			}
			defer file.Close()
			file, err = s.deliver(u, func(w io.Writer) error { return copyAll(ctx, w, file, nil) })
			return file, true, err
		case !errors.Is(err, errFull):
			return nil, false, err
		}
		m.follow(nil)
		f.cfg.Log.Info("file does not fit into the cache", "uri", u.String())
	}
	file, err = s.deliver(u, func(w io.Writer) error { return f.download(ctx, j, u, m, 0, w) })
	return file, false, err
}

// cacheKey returns the key of a URI in the cache. It includes the user: another one may see other content
// behind the same URI.
func cacheKey(j Job, u uri) string { return fmt.Sprintf("%d:%d:%s:%s", j.UID, j.GID, j.User, u.whole) }

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Unsupported)...)
}
