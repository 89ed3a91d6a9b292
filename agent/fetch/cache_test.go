package fetch

// These tests check that the cache downloads a file once, keeps it while it is in use, and evicts it
// when another file needs the space. Shared helpers, such as checkTree, are in fetch_test.go:
// newJob creates an empty sandbox, and checkTree compares a directory with a list of entries written
// as "dir/" or "file mode=content". Content longer than 20 bytes is written as "N bytes".

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"mezzo/api/errs"
)

// countingServer starts an HTTP server, and returns its URL and a function that reports how often a
// path was requested. Paths starting with /big return 100 bytes. Other paths return the path itself,
// padded to 10 bytes.
func countingServer(t *testing.T) (url string, requests func(path string) int) {
	t.Helper()
	var mu sync.Mutex
	seen := make(map[string]int)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		seen[r.URL.Path]++
		mu.Unlock()
		if strings.HasPrefix(r.URL.Path, "/big") {
			if r.URL.Path == "/big-unknown" {
				w.(http.Flusher).Flush() // flushing first omits Content-Length
			}
			io.WriteString(w, strings.Repeat("b", 100))
			return
		}
		fmt.Fprintf(w, "%-10s", r.URL.Path)
	}))
	t.Cleanup(s.Close)
	return s.URL, func(path string) int {
		mu.Lock()
		defer mu.Unlock()
		return seen[path]
	}
}

// TestCacheEviction checks LRU eviction in a cache with room for two files. A file that
// is too large is requested a second time, bypassing the cache.
func TestCacheEviction(t *testing.T) {
	url, requests := countingServer(t)
	f := newFetcher(t, Config{CacheDir: t.TempDir() + "/cache", CacheBytes: 25})
	get := func(path string) {
		t.Helper()
		j := newJob(t, newURI(url+path, cached, output("x")))
		if err := f.Fetch(t.Context(), j); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		want := fmt.Sprintf("x 644=%-10s", path)
		if strings.HasPrefix(path, "/big") {
			want = "x 644=100 bytes"
		}
		checkTree(t, j.Sandbox, want)
	}
	// /c evicts /b, which was used less recently than /a. The second /b is thus downloaded again,
	// and evicts /c. /big announces its size and evicts nothing, so the last /b is a hit.
	for _, path := range []string{"/a", "/b", "/a", "/c", "/a", "/b", "/big", "/b"} {
		get(path)
	}
	for path, want := range map[string]int{"/a": 1, "/b": 2, "/c": 1, "/big": 2} {
		if got := requests(path); got != want {
			t.Errorf("%s was fetched %d times, want %d", path, got, want)
		}
	}
	// Without Content-Length, the file turns out to be too large only during the download.
	get("/big-unknown")
	if f.cache.used > 25 {
		t.Errorf("%d bytes in the cache, want at most 25", f.cache.used)
	}
}

// TestCacheIsPerUser checks that users don't share cache entries.
func TestCacheIsPerUser(t *testing.T) {
	url, requests := countingServer(t)
	f := newFetcher(t, Config{CacheDir: t.TempDir() + "/cache"})
	for _, user := range []string{"me", "you", "me"} {
		j := newJob(t, newURI(url+"/a", cached))
		j.User = user
		if err := f.Fetch(t.Context(), j); err != nil {
			t.Fatal(err)
		}
	}
	if got := requests("/a"); got != 2 {
		t.Errorf("fetched %d times, want once for each of 2 users", got)
	}
}

// TestCachedFileIsImmutable checks that a task that modifies its copy does not modify the cached
// file.
func TestCachedFileIsImmutable(t *testing.T) {
	url, _ := countingServer(t)
	f := newFetcher(t, Config{CacheDir: t.TempDir() + "/cache"})
	for range 2 { // the second fetch is served from the cache
		j := newJob(t, newURI(url+"/a", cached))
		if err := f.Fetch(t.Context(), j); err != nil {
			t.Fatal(err)
		}
		checkTree(t, j.Sandbox, "a 644=/a        ")
		if err := os.WriteFile(j.Sandbox+"/a", []byte("changed"), 0); err != nil {
			t.Fatal(err)
		}
	}
}

// TestCacheUnpacksWithoutACopy checks that unpacking a cached archive puts only its contents into
// the sandbox. The archive itself appears there if it is uncached, or is not unpacked.
func TestCacheUnpacksWithoutACopy(t *testing.T) {
	data, err := os.ReadFile("testdata/hello.tar.xz") // 176 bytes; contains only hello.txt
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write(data) }))
	defer s.Close()
	f := newFetcher(t, Config{CacheDir: t.TempDir() + "/cache"})
	for _, tc := range []struct {
		opts []uriOption
		want []string
	}{
		{[]uriOption{cached}, []string{"hello.txt 644=hello\n"}},
		{[]uriOption{cached, noExtract}, []string{"x.tar.xz 644=176 bytes"}},
		{[]uriOption{cached, executable}, []string{"x.tar.xz 755=176 bytes"}}, // an executable is never unpacked
		{nil, []string{"hello.txt 644=hello\n", "x.tar.xz 644=176 bytes"}},
		{[]uriOption{cached, output("d/y.tar.xz")}, []string{"d/", "d/hello.txt 644=hello\n"}},
		{[]uriOption{cached, output("d/y")}, []string{"d/", "d/y 644=176 bytes"}}, // the name has no archive suffix
	} {
		j := newJob(t, newURI(s.URL+"/x.tar.xz", tc.opts...))
		if err := f.Fetch(t.Context(), j); err != nil {
			t.Error(err)
		}
		checkTree(t, j.Sandbox, tc.want...)
	}
}

// TestCacheIsEmptiedAtStart checks that New removes the cached files and temporary directories of an
// earlier Fetcher, but leaves unrelated files alone.
func TestCacheIsEmptiedAtStart(t *testing.T) {
	dir := t.TempDir() + "/cache"
	url, requests := countingServer(t)
	for range 2 {
		if err := newFetcher(t, Config{CacheDir: dir}).Fetch(t.Context(), newJob(t, newURI(url+"/a", cached))); err != nil {
			t.Fatal(err)
		}
		// Leave behind a temporary directory like the Hadoop client's, and an unrelated file.
		if err := os.MkdirAll(dir+"/"+clientDirPrefix+"1/x", 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(dir+"/unrelated", nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	newFetcher(t, Config{CacheDir: dir})
	checkTree(t, dir, "files/", "unrelated 600=") // files/ is the cache's own, now empty, subdirectory
	if requests("/a") != 2 {
		t.Error("the cached file survived a restart")
	}
}

func newCache(t *testing.T, maxBytes int64) *cache {
	t.Helper()
	return newFetcher(t, Config{CacheDir: t.TempDir() + "/cache", CacheBytes: maxBytes}).cache
}

// fillZeros returns a fake download that writes n zero bytes. cache.acquire calls it on a cache
// miss.
func fillZeros(n int) func(context.Context, target, *meter) error {
	return func(_ context.Context, w target, _ *meter) error {
		_, err := w.Write(make([]byte, n))
		return err
	}
}

// TestCachePins checks that an entry can be evicted only after it has been released.
func TestCachePins(t *testing.T) {
	c := newCache(t, 20) // fits two entries; acquire pins an entry until it is released
	get := func(key string) (*entry, error) { return c.acquire(t.Context(), "", key, newMeter(), fillZeros(10)) }
	a, err := get("a")
	if err != nil {
		t.Fatal(err)
	}
	b, err := get("b")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := get("c"); !errors.Is(err, errFull) {
		t.Errorf("acquire with all entries pinned: got %v, want errFull", err)
	}
	c.release(b)
	if _, err := get("c"); err != nil {
		t.Errorf("acquire after releasing b: %v", err)
	}
	if f, err := c.open(a); err != nil {
		t.Errorf("can't open the pinned entry: %v", err)
	} else {
		f.Close()
	}
	if c.entries["b"] != nil || c.used != 20 {
		t.Errorf("%d bytes used; want 20, with b evicted", c.used)
	}
}

// TestCacheSingleFlight checks that concurrent callers share one download, which continues even if
// the caller that started it gives up.
func TestCacheSingleFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCache(t, 100)
		started, finish := make(chan struct{}), make(chan struct{})
		var fills atomic.Int32
		fill := func(ctx context.Context, w target, m *meter) error {
			fills.Add(1)
			close(started)
			select {
			case <-finish:
			case <-ctx.Done():
				return ctx.Err()
			}
			return fillZeros(10)(ctx, w, m)
		}
		// The first caller starts the download, and five more wait for it.
		firstCtx, cancelFirst := context.WithCancel(t.Context())
		firstErr := make(chan error)
		go func() {
			_, err := c.acquire(firstCtx, "", "a", newMeter(), fill)
			firstErr <- err
		}()
		<-started
		waiterErrs := make(chan error)
		for range 5 {
			go func() {
				e, err := c.acquire(t.Context(), "", "a", newMeter(), fill)
				if err == nil {
					c.release(e)
				}
				waiterErrs <- err
			}()
		}
		synctest.Wait() // until the other callers are blocked in acquire
		cancelFirst()
		if err := <-firstErr; !errors.Is(err, context.Canceled) {
			t.Errorf("first caller: got %v, want context.Canceled", err)
		}
		close(finish)
		for range 5 {
			if err := <-waiterErrs; err != nil {
				t.Error(err)
			}
		}
		if fills.Load() != 1 {
			t.Errorf("fetched %d times, want once", fills.Load())
		}
	})
}

// TestCacheFailureIsNotKept checks that a failed download frees its space, and that the next caller
// retries it.
func TestCacheFailureIsNotKept(t *testing.T) {
	c := newCache(t, 100)
	failingFill := func(_ context.Context, w target, _ *meter) error {
		_, err := w.Write(make([]byte, 10))
		return errors.Join(err, errs.Unavailable)
	}
	if _, err := c.acquire(t.Context(), "", "a", newMeter(), failingFill); !errors.Is(err, errs.Unavailable) || c.used != 0 {
		t.Errorf("failed download: got %v with %d bytes used, want errs.Unavailable and 0", err, c.used)
	}
	if _, err := c.acquire(t.Context(), "", "a", newMeter(), fillZeros(5)); err != nil {
		t.Error(err)
	}
}

// TestCacheStress is a stress test with concurrent callers, some of which cancel. It checks that
// afterwards no entry is pinned, and that the byte count, the LRU list and the files on disk match
// the entries.
func TestCacheStress(t *testing.T) {
	const maxBytes = 50
	c := newCache(t, maxBytes)
	var wg sync.WaitGroup
	for seed := range uint64(8) {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(seed, 1))
			for range 200 {
				n := random.IntN(8) // entry n has 3n bytes: 84 in total, which forces evictions
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if random.IntN(4) == 0 {
					go cancel()
				}
				e, err := c.acquire(ctx, "", fmt.Sprint(n), newMeter(), fillZeros(n*3))
				if err == nil {
					f, err := c.open(e)
					if err != nil {
						t.Error(err)
						break
					}
					if st, err := f.Stat(); err != nil || st.Size() != int64(n*3) {
						t.Errorf("entry %d has size %v, %v; want %d", n, st.Size(), err, n*3)
					}
					f.Close()
					c.release(e)
				} else if !errors.Is(err, context.Canceled) && !errors.Is(err, errFull) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	var sum int64
	for _, e := range c.entries {
		sum += e.size
		if e.pins != 0 {
			t.Errorf("entry %s has %d pins", e.key, e.pins)
		}
	}
	if sum != c.used || sum > maxBytes || len(c.entries) != c.idle.Len() {
		t.Errorf("%d bytes in %d entries, but the LRU list has %d entries and c.used is %d", sum, len(c.entries), c.idle.Len(), c.used)
	}
	files, err := os.ReadDir(c.root.Name())
	if err != nil || len(files) != len(c.entries) {
		t.Errorf("%d files for %d entries, %v", len(files), len(c.entries), err)
	}
}

// TestCacheIsShared checks that a principal which keeps adding files displaces its own, and not the older one of another.
func TestCacheIsShared(t *testing.T) {
	c, err := openCache(t.TempDir()+"/cache", 100, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	add := func(principal, key string) {
		e, err := c.acquire(t.Context(), principal, key, newMeter(), fillZeros(10))
		if err != nil {
			t.Fatal(err)
		}
		c.release(e)
	}
	add("modest", "first")
	for i := range 30 {
		add("greedy", fmt.Sprint(i))
	}
	add("modest", "second")
	if c.entries["first"] == nil || c.used > 100 {
		t.Errorf("the other principal's file is cached: %t; the cache has %d bytes", c.entries["first"] != nil, c.used)
	}
}
