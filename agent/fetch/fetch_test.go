package fetch

// These tests run Fetch against local files and servers, some of which misbehave. A fetch must
// either deliver the complete file, owned by the task's user, or fail with a useful error and leave
// nothing behind. Every secret in this package's tests contains "hush", so that leaks are easy to
// detect.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/testenv"
)

// newFetcher returns a Fetcher, and fails the test at cleanup if the Fetcher has logged a secret.
func newFetcher(t *testing.T, c Config) *Fetcher {
	t.Helper()
	var mu sync.Mutex
	var log bytes.Buffer
	c.Log = slog.New(slog.NewTextHandler(&lockedWriter{mu: &mu, w: &log}, &slog.HandlerOptions{Level: slog.LevelDebug}))
	f, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	f.backoff = backoff.Policy{Min: time.Millisecond, Max: time.Millisecond}
	t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		if strings.Contains(log.String(), "hush") {
			t.Errorf("a secret was logged: %s", log.String())
		}
	})
	return f
}

// lockedWriter serializes writes to w.
type lockedWriter struct {
	mu *sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}

// newJob returns a Job that fetches uris into a new, empty sandbox as the current user.
func newJob(t *testing.T, uris ...*v1.CommandInfo_URI) Job {
	t.Helper()
	return Job{Sandbox: t.TempDir(), UID: uint32(os.Getuid()), GID: uint32(os.Getgid()), User: "me", URIs: uris}
}

// runAs gives a job and its sandbox to another user.
func runAs(t *testing.T, j *Job, uid, gid uint32) {
	t.Helper()
	j.UID, j.GID = uid, gid
	if err := os.Chown(j.Sandbox, int(uid), int(gid)); err != nil {
		t.Fatal(err)
	}
}

// uriOption sets a field of the URI that newURI returns.
type uriOption func(*v1.CommandInfo_URI)

func newURI(value string, opts ...uriOption) *v1.CommandInfo_URI {
	u := &v1.CommandInfo_URI{Value: &value}
	for _, s := range opts {
		s(u)
	}
	return u
}

func executable(u *v1.CommandInfo_URI) { u.Executable = proto.Bool(true) }
func noExtract(u *v1.CommandInfo_URI)  { u.Extract = proto.Bool(false) }
func cached(u *v1.CommandInfo_URI)     { u.Cache = proto.Bool(true) }
func output(name string) uriOption {
	return func(u *v1.CommandInfo_URI) { u.OutputFile = &name }
}

// listTree lists the tree below dir in lexical order: directories as "name/", symlinks as "name ->
// target", and files as "name mode=content". Content longer than 20 bytes is shown as "N bytes".
func listTree(t *testing.T, dir string) []string {
	t.Helper()
	var out []string
	err := filepath.WalkDir(dir, func(p string, d os.DirEntry, err error) error {
		if err != nil || p == dir {
			return err
		}
		rel, _ := filepath.Rel(dir, p)
		st, err := d.Info()
		if err != nil {
			return err
		}
		switch {
		case d.IsDir():
			out = append(out, rel+"/")
		case st.Mode().IsRegular():
			content, err := os.ReadFile(p)
			if err != nil {
				return err
			}
			if len(content) > 20 {
				content = fmt.Appendf(nil, "%d bytes", len(content))
			}
			out = append(out, fmt.Sprintf("%s %o=%s", rel, st.Mode().Perm(), content))
		default:
			to, _ := os.Readlink(p)
			out = append(out, rel+" -> "+to)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// checkTree fails the test unless listTree(dir) equals want. If no entries are given, dir must be empty.
func checkTree(t *testing.T, dir string, want ...string) {
	t.Helper()
	if got := listTree(t, dir); !slices.Equal(got, want) {
		t.Errorf("directory contains %q, want %q", got, want)
	}
}

// newTestServer starts an HTTP server on which each path shows one behavior, such as a normal
// response, a redirect, a truncated body or a stall.
func newTestServer(t *testing.T) *httptest.Server {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("/good", func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "good") })
	mux.HandleFunc("/a/b.txt", func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.URL.RawQuery) })
	mux.HandleFunc("/dir/", func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "index") })
	mux.HandleFunc("/private", func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "hushme" || password != "hush" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		io.WriteString(w, "private")
	})
	mux.HandleFunc("/hop", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "good?token=hush", http.StatusFound) })
	mux.HandleFunc("/to-private", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/private", http.StatusSeeOther) })
	mux.HandleFunc("/loop", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/loop?hush=1", http.StatusTemporaryRedirect)
	})
	mux.HandleFunc("/to-file", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "file:///etc/passwd")
		w.WriteHeader(302)
	})
	mux.HandleFunc("/to-junk", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", "http://u:hush@[/")
		w.WriteHeader(302)
	})
	mux.HandleFunc("/busy", func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	mux.HandleFunc("/empty", func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusNoContent) })
	mux.HandleFunc("/short", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "100")
		io.WriteString(w, "too little")
	})
	mux.HandleFunc("/broken", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, "no length")
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	})
	mux.HandleFunc("/silent", func(w http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	mux.HandleFunc("/stall", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, "some")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s
}

// TestWeb checks the name, mode and content of files fetched over HTTP, including with checksums,
// passwords and redirects.
func TestWeb(t *testing.T) {
	s := newTestServer(t)
	f := newFetcher(t, Config{StallTimeout: time.Minute})
	sum256 := fmt.Sprintf("#sha256:%x", sha256.Sum256([]byte("good")))
	sum512 := fmt.Sprintf("#SHA512:%X", sha512.Sum512([]byte("good")))
	withUser := strings.Replace(s.URL, "://", "://hushme:hush@", 1)
	for _, tc := range []struct {
		name string
		uri  *v1.CommandInfo_URI
		want []string
	}{
		{"plain", newURI(s.URL + "/good"), []string{"good 644=good"}},
		{"executable", newURI(s.URL+"/good", executable), []string{"good 755=good"}},
		{"query", newURI(s.URL + "/a/b.txt?token=hush"), []string{"b.txt 644=token=hush"}},
		{"fragment", newURI(s.URL + "/good#x"), []string{"good 644=good"}},
		{"output_file", newURI(s.URL+"/good", output("x/y/z")), []string{"x/", "x/y/", "x/y/z 644=good"}},
		{"no name", newURI(s.URL+"/dir/", output("index.html")), []string{"index.html 644=index"}},
		{"sha256", newURI(s.URL + "/good" + sum256), []string{"good 644=good"}},
		{"sha512", newURI(s.URL + "/good" + sum512), []string{"good 644=good"}},
		{"password", newURI(withUser + "/private"), []string{"private 644=private"}},
		{"redirect", newURI(s.URL + "/hop"), []string{"hop 644=good"}},
		{"redirect with password", newURI(withUser + "/to-private"), []string{"to-private 644=private"}},
		{"leading space", newURI("  " + s.URL + "/good"), []string{"good 644=good"}},
	} {
		j := newJob(t, tc.uri)
		if err := f.Fetch(t.Context(), j); err != nil {
			t.Errorf("%s: %v", tc.name, err)
		}
		checkTree(t, j.Sandbox, tc.want...)
	}
}

// TestWebFailures checks, with and without the cache, that each HTTP failure gives the expected
// error, leaks no secret, and leaves no file in the sandbox or the cache.
func TestWebFailures(t *testing.T) {
	s := newTestServer(t)
	shortTimeout := newFetcher(t, Config{StallTimeout: 100 * time.Millisecond, CacheDir: t.TempDir() + "/cache"})
	f := newFetcher(t, Config{StallTimeout: time.Minute, CacheDir: t.TempDir() + "/cache"})
	wrongPassword := strings.Replace(s.URL, "://", "://hushme:hush1@", 1)
	for _, tc := range []struct {
		f        *Fetcher
		uri      string
		class    error
		wantText string
	}{
		{f, s.URL + "/none?token=hush", errs.NotFound, "404 Not Found"},
		{f, wrongPassword + "/private", errs.Invalid, "401 Unauthorized"},
		{f, s.URL + "/busy", errs.Unavailable, "503"},
		{f, s.URL + "/empty", errs.Invalid, "204"},
		{f, s.URL + "/loop", errs.Invalid, "more than 10 times"},
		{f, s.URL + "/to-file", errs.Invalid, `scheme "file"`},
		{f, s.URL + "/to-junk", errs.Invalid, "invalid URL"},
		{f, s.URL + "/short", errs.Unavailable, "truncated"},
		{f, s.URL + "/broken", errs.Unavailable, "truncated"},
		{shortTimeout, s.URL + "/silent", errs.Unavailable, "no data received for 100ms"},
		{shortTimeout, s.URL + "/stall?hush", errs.Unavailable, "no data received for 100ms"},
		{f, "http://" + testenv.FreeAddr() + "/x", errs.Unavailable, "connection refused"},
		{f, s.URL + "/good#sha256:" + strings.Repeat("0", 64), errs.Corrupt, "instead of 0000"},
	} {
		for _, opts := range [][]uriOption{nil, {cached}} {
			j := newJob(t, newURI(tc.uri, opts...))
			err := tc.f.Fetch(t.Context(), j)
			if !errors.Is(err, tc.class) || !strings.Contains(err.Error(), tc.wantText) {
				t.Errorf("%s: got %v; want class %v, and %q", tc.uri, err, tc.class, tc.wantText)
			}
			if !strings.Contains(fmt.Sprint(err), "fetch http://127.0.0.1:") {
				t.Errorf("%s: the error does not name the URI: %v", tc.uri, err)
			}
			if strings.Contains(fmt.Sprint(err), "hush") {
				t.Errorf("%s: a secret in %v", tc.uri, err)
			}
			checkTree(t, j.Sandbox)
		}
	}
	for _, f := range []*Fetcher{f, shortTimeout} {
		// An empty cache directory has one entry, the subdirectory files/.
		if left := listTree(t, f.cfg.CacheDir); len(left) > 1 || f.cache.used != 0 || len(f.cache.entries) != 0 {
			t.Errorf("the cache holds %q, %d bytes, %d entries", left, f.cache.used, len(f.cache.entries))
		}
	}
}

// TestTLS checks that server certificates are verified, and that a redirect from HTTPS to HTTP is
// followed only if the URI has a checksum.
func TestTLS(t *testing.T) {
	plain := newTestServer(t)
	var plainURL string
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/down" {
			http.Redirect(w, r, plainURL, http.StatusFound)
			return
		}
		io.WriteString(w, "safe")
	}))
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
	s.StartTLS()
	defer s.Close()
	plainURL = plain.URL + "/good"
	f := newFetcher(t, Config{})
	if err := f.Fetch(t.Context(), newJob(t, newURI(s.URL+"/x"))); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("untrusted server: got %v, want a certificate error", err)
	}
	trusted := filepath.Join(t.TempDir(), "trusted.pem")
	if err := os.WriteFile(trusted, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", trusted)
	j := newJob(t, newURI(s.URL+"/x"))
	if err := f.Fetch(t.Context(), j); err != nil {
		t.Error(err)
	}
	checkTree(t, j.Sandbox, "x 644=safe")
	if err := f.Fetch(t.Context(), newJob(t, newURI(s.URL+"/down"))); !errors.Is(err, errs.Invalid) ||
		!strings.Contains(err.Error(), "from https to http") {
		t.Errorf("redirected to http without a checksum: got %v, want it rejected", err)
	}
	if err := f.Fetch(t.Context(), newJob(t, newURI(fmt.Sprintf("%s/down#sha256:%x", s.URL, sha256.Sum256([]byte("good")))))); err != nil {
		t.Errorf("redirected to http, with a checksum: %v", err)
	}
}

// TestCancel checks that a canceled fetch returns the cause of the cancellation and leaves no files.
func TestCancel(t *testing.T) {
	for _, opts := range [][]uriOption{nil, {cached}} {
		started := make(chan struct{})
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, "some")
			w.(http.Flusher).Flush()
			close(started)
			<-r.Context().Done()
		}))
		f := newFetcher(t, Config{CacheDir: t.TempDir() + "/cache"})
		j := newJob(t, newURI(s.URL+"/x", opts...))
		cause := errors.New("the task was killed")
		ctx, cancel := context.WithCancelCause(t.Context())
		go func() { <-started; cancel(cause) }()
		if err := f.Fetch(ctx, j); !errors.Is(err, cause) {
			t.Errorf("canceled during the download: got %v, want the cause", err)
		}
		checkTree(t, j.Sandbox)
		checkTree(t, f.cfg.CacheDir, "files/") // an empty cache
		if err := f.Fetch(ctx, j); !errors.Is(err, cause) {
			t.Errorf("canceled before the download: got %v, want the cause", err)
		}
		s.Close()
	}
}

// TestProgress checks that a progress meter reports only changes, reports nothing after stop, and formats
// amounts in a suitable unit.
func TestProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var messages []string
		m := newMeter()
		stop := m.report(func(s string) { messages = append(messages, s) }, time.Second, "Fetching x")
		m.total.Store(40 << 20)
		for range 2 {
			m.copied.Add(6 << 20) // one change in three intervals must yield one message
			<-time.After(3 * time.Second)
		}
		stop()
		m.copied.Add(1)
		<-time.After(3 * time.Second)
		want := []string{"Fetching x", "Fetching x: 6 of 40 MiB", "Fetching x: 12 of 40 MiB"}
		if !slices.Equal(messages, want) {
			t.Errorf("progress messages are %q, want %q", messages, want)
		}
	})
	for _, tc := range []struct {
		copied, total int64
		want          string
	}{
		{0, 10, ""},
		{5, 10, "5 of 10 bytes"},
		{5000, -1, "4 KiB"}, // the total is unknown
		{2 << 20, 30 << 30, "0 of 30 GiB"},
		{7, 3, "7 bytes"}, // the total is wrong, and is omitted
	} {
		m := newMeter()
		m.copied.Store(tc.copied)
		m.total.Store(tc.total)
		if got := m.String(); got != tc.want {
			t.Errorf("%d of %d: %q, want %q", tc.copied, tc.total, got, tc.want)
		}
	}
}

// TestProgressOfAFetch checks that Fetch reports each URI to Job.Progress, with secrets redacted.
func TestProgressOfAFetch(t *testing.T) {
	s := newTestServer(t)
	var messages []string
	j := newJob(t, newURI(s.URL+"/good?hush"), newURI(s.URL+"/a/b.txt"))
	j.Progress = func(s string) { messages = append(messages, s) }
	if err := newFetcher(t, Config{}).Fetch(t.Context(), j); err != nil {
		t.Fatal(err)
	}
	if want := []string{"Fetching " + s.URL + "/good?…", "Fetching " + s.URL + "/a/b.txt"}; !slices.Equal(messages, want) {
		t.Errorf("progress messages are %q, want %q", messages, want)
	}
}

// TestLocal checks the ways to name a local file, and that missing files, files that are not
// regular, and relative paths outside FrameworksHome are rejected.
func TestLocal(t *testing.T) {
	home := t.TempDir()
	write := func(name, content string) string {
		p := filepath.Join(home, name)
		if err := os.WriteFile(p, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		return p
	}
	// The second name checks that "#" and "%20" are taken literally in a path.
	a, odd := write("a.txt", "a"), write("b#c%20d", "odd")
	if err := syscall.Mkfifo(home+"/fifo", 0o644); err != nil {
		t.Fatal(err)
	}
	f := newFetcher(t, Config{FrameworksHome: home})
	for _, tc := range []struct {
		uri   string
		want  string
		class error
	}{
		{a, "a.txt 644=a", nil},
		{"file://" + a, "a.txt 644=a", nil},
		{"file://localhost" + a, "a.txt 644=a", nil},
		{"a.txt", "a.txt 644=a", nil},
		{odd, "b#c%20d 644=odd", nil},
		{fmt.Sprintf("%s#sha256:%x", odd, sha256.Sum256([]byte("odd"))), "b#c%20d 644=odd", nil},
		{home + "/none", "", errs.NotFound},
		{home + "/fifo", "", errs.Invalid},
		{home, "", errs.Invalid},
		{"/dev/zero", "", errs.Invalid},
		{"../x", "", errs.Invalid},
	} {
		j := newJob(t, newURI(tc.uri))
		err := f.Fetch(t.Context(), j)
		if !errors.Is(err, tc.class) || tc.class == nil && err != nil {
			t.Errorf("%s: got %v, want class %v", tc.uri, err, tc.class)
		}
		if tc.want == "" {
			checkTree(t, j.Sandbox)
		} else {
			checkTree(t, j.Sandbox, tc.want)
		}
	}
	if err := newFetcher(t, Config{}).Fetch(t.Context(), newJob(t, newURI("a.txt"))); !errors.Is(err, errs.Unsupported) {
		t.Errorf("a relative path without FrameworksHome: %v", err)
	}
}

// TestLocalPermissions checks that an agent running as root fetches only local files that the task's user may
// read, and that this user owns the copies.
func TestLocalPermissions(t *testing.T) {
	testenv.NeedRoot(t, "reads files as another user")
	const nobody = 65534
	// Other users can't reach t.TempDir, because only root can enter its parent.
	home, err := os.MkdirTemp("/tmp", "fetch")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(home)
	// The files belong to root, and are named after who may read them. "" is the directory itself.
	for name, mode := range map[string]os.FileMode{"": 0o755, "all": 0o644, "group": 0o640, "own": 0o600} {
		if name != "" {
			if err := os.WriteFile(home+"/"+name, nil, mode); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.Chmod(home+"/"+name, mode); err != nil {
			t.Fatal(err)
		}
	}
	f := newFetcher(t, Config{CacheDir: t.TempDir() + "/cache"})
	for _, opts := range [][]uriOption{nil, {cached}} {
		for name, class := range map[string]error{"all": nil, "group": errs.Invalid, "own": errs.Invalid} {
			j := newJob(t, newURI(home+"/"+name, append(opts, output("d/x"))...))
			runAs(t, &j, nobody, nobody) // the user's name remains "me", from newJob
			err := f.Fetch(t.Context(), j)
			if class != nil {
				if !errors.Is(err, class) || !strings.Contains(err.Error(), "user me may not read it") {
					t.Errorf("%s: got %v, want a permission error", name, err)
				}
				continue
			}
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			for _, p := range []string{"d", "d/x"} {
				var st syscall.Stat_t
				if err := syscall.Lstat(filepath.Join(j.Sandbox, p), &st); err != nil || st.Uid != nobody || st.Gid != nobody {
					t.Errorf("%s is owned by %d:%d, %v; want nobody", p, st.Uid, st.Gid, err)
				}
			}
		}
	}
	if err := f.Fetch(t.Context(), newJob(t, newURI(home+"/own"))); err != nil {
		t.Errorf("root can't read its own file: %v", err)
	}
}

// TestPlantedLinks checks that symlinks and hard links planted in the sandbox can't make Fetch write
// outside it.
func TestPlantedLinks(t *testing.T) {
	s := newTestServer(t)
	outside := t.TempDir()
	victim := outside + "/victim"
	if err := os.WriteFile(victim, []byte("safe"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := newFetcher(t, Config{})
	for _, tc := range []struct {
		name  string
		plant func(sandbox string) error
		out   string   // the URI's output_file
		want  []string // nil if it must fail
	}{
		{"symlink to a file", func(s string) error { return os.Symlink(victim, s+"/good") }, "good", []string{"good 644=good"}},
		{"hard link", func(s string) error { return os.Link(victim, s+"/good") }, "good", []string{"good 644=good"}},
		{"symlink to a directory", func(s string) error { return os.Symlink(outside, s+"/d") }, "d/victim", nil},
		{"new directory below a symlink", func(s string) error { return os.Symlink(outside, s+"/d") }, "d/e/f", nil},
		{"symlink within the sandbox", func(s string) error { return errors.Join(os.Mkdir(s+"/e", 0o755), os.Symlink("e", s+"/d")) },
			"d/x", []string{"d -> e", "e/", "e/x 644=good"}},
		{"directory at the destination", func(s string) error { return os.Mkdir(s+"/good", 0o755) }, "good", nil},
	} {
		j := newJob(t, newURI(s.URL+"/good", output(tc.out)))
		if err := tc.plant(j.Sandbox); err != nil {
			t.Fatal(err)
		}
		before := listTree(t, j.Sandbox)
		err := f.Fetch(t.Context(), j)
		if tc.want == nil {
			tc.want = before // a failed fetch must leave the sandbox unchanged
			if err == nil {
				t.Errorf("%s: Fetch succeeded, want an error", tc.name)
			}
		} else if err != nil {
			t.Errorf("%s: %v", tc.name, err)
		}
		checkTree(t, j.Sandbox, tc.want...)
		checkTree(t, outside, "victim 600=safe")
	}
}

// TestNew checks that New rejects a negative limit and a world-writable cache directory, and that
// Fetch fails if the sandbox does not exist.
func TestNew(t *testing.T) {
	if _, err := New(Config{StallTimeout: -1}); !errors.Is(err, errs.Invalid) {
		t.Errorf("negative timeout: got %v, want errs.Invalid", err)
	}
	worldWritable := t.TempDir()
	if err := os.Chmod(worldWritable, 0o777); err != nil {
		t.Fatal(err)
	}
	if _, err := New(Config{CacheDir: worldWritable}); !errors.Is(err, errs.Invalid) {
		t.Errorf("world-writable cache directory: got %v, want errs.Invalid", err)
	}
	if err := newFetcher(t, Config{}).Fetch(t.Context(), Job{Sandbox: worldWritable + "/none"}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no sandbox: %v", err)
	}
}
