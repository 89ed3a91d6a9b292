package images_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"mezzo/api/errs"
	"mezzo/containerizer/daemon/daemontest"
	"mezzo/images"
	"mezzo/images/imagetest"
	"mezzo/internal/pause"
	"mezzo/internal/testenv"
)

// A fault answers a request in place of a registry. body is what the registry would send.
type fault func(w http.ResponseWriter, r *http.Request, body []byte)

func silent(_ http.ResponseWriter, r *http.Request, _ []byte) { <-r.Context().Done() }

func overloaded(w http.ResponseWriter, _ *http.Request, _ []byte) {
	w.WriteHeader(http.StatusBadGateway)
}

func notFound(w http.ResponseWriter, r *http.Request, _ []byte) { http.NotFound(w, r) }

// trickle sends ten bytes a second.
func trickle(w http.ResponseWriter, r *http.Request, body []byte) {
	for i := 0; i < len(body) && pause.For(r.Context(), 100*time.Millisecond) == nil; i++ {
		_, _ = w.Write(body[i : i+1])
		w.(http.Flusher).Flush()
	}
}

// cutShort breaks the connection after 100 kB of the requested range.
func cutShort(w http.ResponseWriter, r *http.Request, body []byte) {
	from := 0
	_, _ = fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from)
	w.Header().Set("Content-Length", fmt.Sprint(len(body)-from))
	if from > 0 {
		w.WriteHeader(http.StatusPartialContent)
	}
	_, _ = w.Write(body[from:min(len(body), from+100_000)])
}

// stalledToken demands a token, and never finishes sending it.
func stalledToken(w http.ResponseWriter, r *http.Request, _ []byte) {
	if r.URL.Path == "/token" {
		_, _ = io.WriteString(w, "{")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
		return
	}
	w.Header().Set("WWW-Authenticate", `Bearer realm="http://`+r.Host+`/token"`)
	w.WriteHeader(http.StatusUnauthorized)
}

// front is a server in front of a registry. It applies a fault to the first requests for some paths.
type front struct {
	path  string // a part of these paths
	times int64
	fault fault
}

const always = 1 << 30

// start returns the server's address.
func (f front) start(t *testing.T, reg *imagetest.Registry) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: reg.Host})
	var count atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		whole := r.Clone(r.Context())
		whole.Header.Del("Range") // the registry refuses ranges without an end
		if !strings.Contains(r.URL.Path, f.path) || count.Add(1) > f.times {
			proxy.ServeHTTP(w, whole)
			return
		}
		answer := httptest.NewRecorder()
		proxy.ServeHTTP(answer, whole)
		f.fault(w, r, answer.Body.Bytes())
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// pushRandom pushes an image with one layer of 1 MB that no other image has. urls are the layer's own.
func pushRandom(t *testing.T, reg *imagetest.Registry, name string, urls ...string) {
	layer, layerErr := random.Layer(1_000_000, types.DockerLayer)
	img, err := mutate.Append(empty.Image, mutate.Addendum{Layer: layer, URLs: urls})
	if err := errors.Join(layerErr, err); err != nil {
		t.Fatal(err)
	}
	reg.Push(t, name, img)
}

func TestFailingServers(t *testing.T) {
	t.Parallel()
	daemon := daemontest.Start(t)
	for name, tc := range map[string]struct {
		registry, mirror front
		want             string // a part of the error; "" for success
	}{
		"silent once":          {registry: front{"", 1, silent}},
		"stalled token":        {registry: front{"", 2, stalledToken}},
		"always trickles":      {registry: front{"/blobs/", always, trickle}, want: "stalled"},
		"always cut short":     {registry: front{"/blobs/", always, cutShort}},
		"overloaded":           {registry: front{"", 2, overloaded}},
		"silent mirror":        {mirror: front{"", always, silent}},
		"trickling mirror":     {mirror: front{"/blobs/", always, trickle}},
		"mirror without image": {registry: front{"/blobs/", 1, overloaded}, mirror: front{"", always, notFound}},
		"no image anywhere":    {registry: front{"", always, notFound}, mirror: front{"", always, overloaded}, want: "no such image"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			reg := imagetest.NewRegistry(t)
			pushRandom(t, reg, "app:1")
			host := tc.registry.start(t, reg)
			cfg := images.Config{StallTimeout: 2 * time.Second, HostsDir: t.TempDir()}
			if tc.mirror.fault != nil {
				dir := filepath.Join(cfg.HostsDir, host)
				text := fmt.Appendf(nil, "server = 'http://%s'\n[host.'http://%s']\n", host, tc.mirror.start(t, reg))
				if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/hosts.toml", text, 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := newStore(t, daemon.Client(), cfg).Ensure(ctx, host+"/app:1", images.IfAbsent, nobody, nil)
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(errs.Text(err), tc.want) {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}

// TestPullLimit checks that the error quotes the registry, whose text may be hostile, and names the next steps.
func TestPullLimit(t *testing.T) {
	t.Parallel()
	daemon := daemontest.Start(t)
	for body, want := range map[string]string{
		`{"errors":[{"code":"TOOMANYREQUESTS","message":"100 pulls in 6 hours"}]}`: `Requests: "100 pulls in 6 hours"`,
		"slow\x1b[2J\ndown" + strings.Repeat("!", 1<<20):                           `Requests: "slow\x1b[2J\ndown!!!`,
		"<html>busy</html>": "429 Too Many Requests",
	} {
		reg := imagetest.NewRegistry(t)
		pushRandom(t, reg, "app:1")
		host := front{"/blobs/", always, func(w http.ResponseWriter, _ *http.Request, _ []byte) {
			http.Error(w, body, http.StatusTooManyRequests)
		}}.start(t, reg)
		_, err := newStore(t, daemon.Client(), images.Config{}).Ensure(t.Context(), host+"/app:1", images.IfAbsent, nobody, nil)
		got := fmt.Sprint(err)
		if !strings.Contains(got, want) || !strings.Contains(got, "`mezzo image registry login "+host+"`") || !strings.Contains(got, "mirror") ||
			strings.ContainsAny(got, "\x1b\n<") || len(got) > 1000 {
			t.Errorf("got %.2000q, want %s", got, want)
		}
	}
}

// TestWaitingPullsMakeWay checks that pulls that wait for their registry report why, don't keep its
// only slot, and can be cancelled.
func TestWaitingPullsMakeWay(t *testing.T) {
	t.Parallel()
	client := daemontest.Start(t).Client()
	store := newStore(t, client, images.Config{MaxPulls: 1, StallTimeout: time.Hour})
	reg := imagetest.NewRegistry(t)
	host := front{"/bad/", always, func(w http.ResponseWriter, r *http.Request, _ []byte) {
		if strings.HasSuffix(r.URL.Path, "/limited") {
			w.Header().Set("Retry-After", "60")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		<-r.Context().Done()
	}}.start(t, reg)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for tag, want := range map[string]string{"limited": "429 Too Many Requests; retrying", "silent": "waiting for data"} {
		var message atomic.Value
		go store.Ensure(ctx, host+"/bad:"+tag, images.IfAbsent, nobody, func(p images.Progress) { message.Store(p.String()) })
		testenv.Until(t, "the pull reports: "+want, func() bool { return strings.Contains(fmt.Sprint(message.Load()), want) })
	}
	pushRandom(t, reg, "good:1")
	var queued atomic.Int64
	_, err := store.Ensure(ctx, host+"/good:1", images.IfAbsent, nobody, func(p images.Progress) {
		if p.Queued && queued.Add(1) == 10 { // a busy machine may cause a single such report
			cancel()
		}
	})
	if err != nil {
		t.Errorf("the healthy pull, after %d reports that it is queued: %v", queued.Load(), err)
	}
	cancel()
	waitForNoLeases(t, client)
}
