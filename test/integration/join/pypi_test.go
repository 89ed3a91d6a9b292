package join

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/test/harness/netns"
)

const pypiAddress = netns.ObserverIP + ":8000"

// pypi serves a directory of wheels as PyPI does (PEP 503 and 658), with the same times for caches, and counts the downloads.
type pypi struct {
	wheels string
	opened chan struct{} // until it is closed, the lists of wheels don't answer

	mu        sync.Mutex
	downloads map[string]map[string]int // by the wheel's name and the client's IP address
}

func startPyPI(t *testing.T, wheels string) *pypi {
	p := &pypi{wheels: wheels, opened: make(chan struct{}), downloads: map[string]map[string]int{}}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /simple/{project}/", p.list)
	mux.HandleFunc("GET /files/{name}", p.file)
	l, err := net.Listen("tcp", pypiAddress)
	must(t, err)
	(&httptest.Server{Listener: l, Config: &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}}).Start()
	t.Cleanup(func() { l.Close() })
	return p
}

func (p *pypi) list(w http.ResponseWriter, r *http.Request) {
	select {
	case <-p.opened:
	case <-r.Context().Done():
		return
	}
	w.Header().Set("Content-Type", "text/html")
	w.Header().Set("Cache-Control", "max-age=600, public")
	files, _ := filepath.Glob(filepath.Join(p.wheels, strings.ReplaceAll(r.PathValue("project"), "-", "_")+"-*.whl"))
	for _, file := range files {
		fmt.Fprintf(w, `<a href="/files/%s" data-core-metadata="true">%[1]s</a>`, filepath.Base(file))
	}
}

func (p *pypi) file(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "max-age=365000000, immutable, public")
	name, isMetadata := strings.CutSuffix(r.PathValue("name"), ".metadata")
	if isMetadata {
		serveMetadata(w, filepath.Join(p.wheels, name))
		return
	}
	client, _, _ := net.SplitHostPort(r.RemoteAddr)
	p.mu.Lock()
	if p.downloads[name] == nil {
		p.downloads[name] = map[string]int{}
	}
	p.downloads[name][client]++
	p.mu.Unlock()
	http.ServeFile(w, r, filepath.Join(p.wheels, name))
}

func serveMetadata(w http.ResponseWriter, wheel string) {
	archive, err := zip.OpenReader(wheel)
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	defer archive.Close()
	found, _ := fs.Glob(archive, "*.dist-info/METADATA")
	text, _ := fs.ReadFile(archive, found[0]) // the client refuses an empty answer
	_, _ = w.Write(text)
}
