package fetch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path"
	"sync/atomic"
	"time"

	"mezzo/agent/fetch/jail"
	"mezzo/api/errs"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
)

// Config configures a Fetcher.
type Config struct {
	CacheDir        string        // used by this Fetcher only; "" for no cache
	CacheBytes      int64         // capacity of the cache; 0 means 2 GiB
	StallTimeout    time.Duration // an attempt without progress for this time fails; 0 means a minute
	MaxExtractBytes int64         // maximum unpacked size of one archive; 0 means 16 GiB
	MaxFiles        int           // maximum number of files and directories in one archive; 0 means a million
	HadoopClient    string        // program that fetches from hdfs and s3; "" to refuse these URIs
	FrameworksHome  string        // base directory for relative paths; "" to refuse them
	Log             *slog.Logger  // nil logs nothing
}

// Fetcher downloads the URIs of tasks into their sandboxes and unpacks archives. An agent has one
// Fetcher, which is safe for concurrent use.
type Fetcher struct {
	cfg   Config
	cache *cache // nil if there is none

	succeeded, failed atomic.Uint64  // numbers of jobs that had URIs
	progressInterval  time.Duration  // time between progress reports
	backoff           backoff.Policy // spaces the attempts of a download; zero except in tests
}

// New returns a Fetcher. It empties the directory of the cache, because an earlier process may have left
// incomplete files.
//
// Errors: errs.Invalid if other users can write to that directory.
func New(c Config) (*Fetcher, error) {
	if c.CacheBytes == 0 {
		c.CacheBytes = 2 << 30
	}
	if c.StallTimeout == 0 {
		c.StallTimeout = liveness.StallTimeout
	}
	if c.MaxExtractBytes == 0 {
		c.MaxExtractBytes = 16 << 30
	}
	if c.MaxFiles == 0 {
		c.MaxFiles = 1_000_000
	}
	if c.CacheBytes < 0 || c.StallTimeout < 0 || c.MaxExtractBytes < 0 || c.MaxFiles < 0 {
		return nil, invalid("fetcher: limits must not be negative")
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	f := &Fetcher{cfg: c, progressInterval: time.Second}
	if c.CacheDir != "" {
		var err error
		if f.cache, err = openCache(c.CacheDir, c.CacheBytes, c.Log); err != nil {
			return nil, fmt.Errorf("fetcher: %w", err)
		}
	}
	return f, nil
}

// Fetch fetches the URIs of a job in order, and stops at the first failure. Files that were already
// fetched stay in the sandbox. The package comment lists the error classes.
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
		if err := f.checkSupported(u); err != nil {
			return fmt.Errorf("fetch %s: %w", u, err)
		}
	}
	var users *os.File
	if j.Mapped != nil {
		users = j.Mapped.Namespace
	}
	dir, err := jail.Open(j.Sandbox, users)
	if err != nil {
		return fmt.Errorf("fetch: %w", err)
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	for _, u := range uris {
		start := time.Now()
		if err := f.fetchURI(ctx, dir, j, u); err != nil {
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			return fmt.Errorf("fetch %s: %w", u, err)
		}
		f.cfg.Log.Info("file fetched", "uri", u.String(), "to", u.redactedDest(), "sandbox", j.Sandbox, "took", time.Since(start))
	}
	return nil
}

// Stats are a Fetcher's counters.
type Stats struct {
	Succeeded, Failed     uint64 // numbers of jobs that had URIs
	CacheBytes, CacheUsed int64  // capacity and current size of the cache; 0 if there is none
}

// Stats returns the current counters.
func (f *Fetcher) Stats() Stats {
	s := Stats{Succeeded: f.succeeded.Load(), Failed: f.failed.Load()}
	if c := f.cache; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		s.CacheBytes, s.CacheUsed = c.maxBytes, c.used
	}
	return s
}

// checkSupported rejects a URI that needs a setting that this agent lacks.
func (f *Fetcher) checkSupported(u uri) error {
	switch {
	case u.kind == kindHadoop && f.cfg.HadoopClient == "":
		return unsupported("this agent has no Hadoop client")
	case u.kind == kindRelative && f.cfg.FrameworksHome == "":
		return unsupported("this agent has no directory for relative paths")
	}
	return nil
}

// fetchURI fetches one URI into the sandbox dir, and unpacks it if necessary.
func (f *Fetcher) fetchURI(ctx context.Context, dir *os.File, j Job, u uri) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m := newMeter()
	m.stalled = j.Stalled
	stop := m.report(j.Progress, f.progressInterval, "Fetching "+u.String())
	cached, err := f.fetchContent(ctx, dir, j, u, m)
	stop()
	unpack := unpackInSandbox
	if cached != nil {
		defer cached.Close()
		unpack = unpackFromCache
	}
	switch {
	case err != nil:
		return err
	case u.archive == notArchive && cached != nil:
		return f.run(ctx, j, u, copyFromCache, stepIO{sandbox: dir, source: cached, meter: newMeter()})
	case u.archive == notArchive:
		return nil
	}
	m = newMeter()
	stop = m.report(j.Progress, f.progressInterval, "Unpacking "+path.Base(u.redactedDest()))
	defer stop()
	if err := f.run(ctx, j, u, unpack, stepIO{sandbox: dir, source: cached, meter: m}); err != nil {
		return fmt.Errorf("unpack: %w", err)
	}
	return nil
}

// fetchContent downloads u into the cache if u requests that and the content fits, and returns the cache's
// file, which the caller must close. Otherwise it downloads u into the sandbox dir, and returns nil.
func (f *Fetcher) fetchContent(ctx context.Context, dir *os.File, j Job, u uri, m *meter) (*os.File, error) {
	if u.useCache && f.cache != nil {
		// acquire calls the function on a cache miss, and protects the entry from eviction until release.
		e, err := f.cache.acquire(ctx, j.Principal, j.cacheKey(u), m, func(ctx context.Context, w target, m *meter) error {
			return f.run(ctx, j, u, downloadToCache, stepIO{sink: w, meter: m})
		})
		switch {
		case err == nil:
			defer f.cache.release(e) // an open file stays readable even if the entry is evicted
			return f.cache.open(e)
		case !errors.Is(err, errFull):
			return nil, err
		}
		// The content does not fit. Detach the progress meter from the cache's download, and download
		// straight into the sandbox.
		m.follow(nil)
		f.cfg.Log.Info("file does not fit into the cache", "uri", u.String())
	}
	return nil, f.run(ctx, j, u, downloadToSandbox, stepIO{sandbox: dir, meter: m})
}

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Unsupported)...)
}
