package imagetest

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// Registry is an in-process image registry with fault injection. It listens on the loopback
// interface, without TLS.
type Registry struct {
	Host string // "127.0.0.1:port"

	server *httptest.Server
	fault  atomic.Pointer[Fault] // never nil

	mu    sync.Mutex
	blobs map[string]int // requests for each blob since the last Push, by path
}

// Fault describes how a Registry misbehaves. The zero value injects no fault.
type Fault struct {
	User, Password string        // required from the client if User is not empty
	Status         int           // the HTTP status of every response, if not 0
	Corrupt        bool          // flip one bit in each blob larger than 64 KiB
	Stall          chan struct{} // if not nil, pause each blob after 64 KiB until this is closed
}

// NewRegistry starts a registry that is shut down when the test ends.
func NewRegistry(t testing.TB) *Registry {
	r := &Registry{blobs: make(map[string]int)}
	backend := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	r.fault.Store(&Fault{})
	r.server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.serve(backend, w, req)
	}))
	t.Cleanup(r.server.Close)
	r.Host = r.server.Listener.Addr().String()
	return r
}

// Push stores img and returns its reference. It bypasses the current Fault, and resets the counts
// behind MaxRequestsPerBlob.
func (r *Registry) Push(t testing.TB, repository string, img v1.Image) string {
	t.Helper()
	ref := r.Host + "/" + repository
	tag, err := name.NewTag(ref, name.Insecure)
	if err != nil {
		t.Fatal(err)
	}
	old := r.fault.Swap(&Fault{})
	defer r.fault.Store(old)
	if err := remote.Write(tag, img); err != nil {
		t.Fatal(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.blobs)
	return tag.String()
}

// Misbehave sets the fault for all subsequent requests.
func (r *Registry) Misbehave(f Fault) { r.fault.Store(&f) }

// MaxRequestsPerBlob returns the highest number of requests for any single blob since the last Push.
func (r *Registry) MaxRequestsPerBlob() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	highest := 0
	for _, n := range r.blobs {
		highest = max(highest, n)
	}
	return highest
}

// serve handles one request and injects the current fault.
func (r *Registry) serve(backend http.Handler, w http.ResponseWriter, req *http.Request) {
	f := r.fault.Load()
	if f.Status != 0 {
		http.Error(w, "fault", f.Status)
		return
	}
	if user, password, _ := req.BasicAuth(); f.User != "" && (user != f.User || password != f.Password) {
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		http.Error(w, "authentication required", http.StatusUnauthorized)
		return
	}
	if req.Method == http.MethodGet && strings.Contains(req.URL.Path, "/blobs/") {
		r.mu.Lock()
		r.blobs[req.URL.Path]++
		r.mu.Unlock()
		w = &faultyWriter{ResponseWriter: w, fault: f, done: req.Context().Done()}
	}
	backend.ServeHTTP(w, req)
}

// faultyWriter damages or stalls a response if it is large enough to be a layer.
type faultyWriter struct {
	http.ResponseWriter
	fault   *Fault
	done    <-chan struct{} // closed when the request is cancelled
	written int             // bytes passed to Write so far
}

// faultOffset is the position in a blob at which faults are injected. Smaller blobs, such as image
// configurations, are unaffected.
const faultOffset = 64 << 10

func (w *faultyWriter) Write(p []byte) (int, error) {
	faultIndex := faultOffset - w.written // index in p of the byte at faultOffset
	w.written += len(p)
	if faultIndex < 0 || faultIndex >= len(p) {
		return w.ResponseWriter.Write(p)
	}
	if w.fault.Corrupt {
		p = append([]byte(nil), p...)
		p[faultIndex] ^= 1
	}
	if w.fault.Stall != nil {
		if _, err := w.ResponseWriter.Write(p[:faultIndex]); err != nil {
			return 0, err
		}
		w.ResponseWriter.(http.Flusher).Flush()
		select {
		case <-w.fault.Stall:
		case <-w.done:
		}
		n, err := w.ResponseWriter.Write(p[faultIndex:])
		return faultIndex + n, err
	}
	return w.ResponseWriter.Write(p)
}
