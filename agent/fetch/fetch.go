package fetch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path"
	"sync/atomic"
	"time"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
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
	cfg       Config
	transport http.RoundTripper
	cache     *cache // nil if there is none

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
	f := &Fetcher{cfg: c, transport: newTransport(), progressInterval: time.Second}
	if c.CacheDir != "" {
		var err error
		if f.cache, err = openCache(c.CacheDir, c.CacheBytes, c.Log); err != nil {
			return nil, fmt.Errorf("fetcher: %w", err)
		}
	}
	return f, nil
}

// Job is a request to fetch the URIs of one container into its sandbox.
type Job struct {
	Sandbox  string // path of a directory that exists
	UID, GID uint32 // owner of the fetched files; local files are opened with this user's permissions
	User     string // name of that UID; selects the supplementary groups and the user's own cache entries
	URIs     []*v1.CommandInfo_URI
	Progress func(string) // receives a short progress message about once a second; may be nil
	Stalled  func()       // called along with Progress when a download has not advanced for some seconds; may be nil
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
	root, err := os.OpenRoot(j.Sandbox)
	if err != nil {
		return fmt.Errorf("fetch: %w", err)
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	s := sandbox{root: root, uid: int(j.UID), gid: int(j.GID)}
	for _, u := range uris {
		start := time.Now()
		if err := f.fetchURI(ctx, s, j, u); err != nil {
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

// fetchURI fetches one URI, and unpacks it if necessary.
func (f *Fetcher) fetchURI(ctx context.Context, s sandbox, j Job, u uri) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m := newMeter()
	m.stalled = j.Stalled
	stop := m.report(j.Progress, f.progressInterval, "Fetching "+u.String())
	content, cached, err := f.fetchContent(ctx, s, j, u, m)
	stop()
	if err != nil {
		return err
	}
	defer content.Close()
	if u.archive == notArchive {
		return nil
	}
	m = newMeter()
	stop = m.report(j.Progress, f.progressInterval, "Unpacking "+path.Base(u.redactedDest()))
	defer stop()
	x := &extraction{ctx: ctx, sandbox: s, dir: path.Dir(u.dest), bytesLeft: f.cfg.MaxExtractBytes, filesLeft: f.cfg.MaxFiles, meter: m}
	if err := x.run(u, content); err != nil {
		return fmt.Errorf("unpack: %w", err)
	}
	f.cfg.Log.Debug("unpacked", "uri", u.String(), "cached", cached, "bytes", m.copied.Load())
	return nil
}

// fetchContent obtains the content of u, through the cache if u requests that and the content fits.
// It returns an open file at offset 0, which the caller must close. For a cached archive that is to
// be unpacked, this is the cache's own file. Otherwise it is a new file in the sandbox.
func (f *Fetcher) fetchContent(ctx context.Context, s sandbox, j Job, u uri, m *meter) (file *os.File, cached bool, err error) {
	if u.useCache && f.cache != nil {
		// acquire calls the function on a cache miss, and protects the entry from eviction until release.
		e, err := f.cache.acquire(ctx, cacheKey(j, u), m, func(ctx context.Context, w target, m *meter) error {
			return f.download(ctx, j, u, m, f.cfg.CacheBytes, w)
		})
		switch {
		case err == nil:
			defer f.cache.release(e) // an open file stays readable even if the entry is evicted
			file, err := f.cache.open(e)
			if err != nil || u.archive != notArchive {
				return file, true, err // an archive is unpacked straight from the cache
			}
			defer file.Close()
			file, err = s.writeFile(u, func(w target) error { return copyAll(ctx, w, file, nil) })
			return file, true, err
		case !errors.Is(err, errFull):
			return nil, false, err
		}
		// The content does not fit. Detach the progress meter from the cache's download, and download
		// straight into the sandbox.
		m.follow(nil)
		f.cfg.Log.Info("file does not fit into the cache", "uri", u.String())
	}
	const noLimit = 0
	file, err = s.writeFile(u, func(w target) error { return f.download(ctx, j, u, m, noLimit, w) })
	return file, false, err
}

// cacheKey returns the cache key of a URI. The key includes the user, because the same URI may give
// different users different content.
func cacheKey(j Job, u uri) string { return fmt.Sprintf("%d:%d:%s:%s", j.UID, j.GID, j.User, u.raw) }

func invalid(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Invalid)...)
}

func unsupported(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, errs.Unsupported)...)
}
