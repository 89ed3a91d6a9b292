package sandbox

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
)

// rotatingLog is a fake agent that serves a task's rotated stdout files. files[0] is stdout,
// files[1] is stdout.1, and so on.
type rotatingLog struct {
	files  []rotatedFile
	nextID int
}

type rotatedFile struct {
	id   string // stays the same when rotation renames the file, so that a tail can find it again
	text []byte
}

// rotate starts a new, empty stdout and shifts the existing files up by one number.
func (r *rotatingLog) rotate() {
	r.files = append([]rotatedFile{{id: fmt.Sprint("file", r.nextID)}}, r.files...)
	r.nextID++
}

func (r *rotatingLog) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	for i, f := range r.files {
		name := "/box/stdout"
		if i > 0 {
			name = fmt.Sprint(name, ".", i)
		}
		if req.URL.Query().Get("path") == name {
			w.Header().Set(fileHeader, f.id)
			http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(f.text))
			return
		}
	}
	http.Error(w, "no such file", http.StatusNotFound)
}

// TestTail checks that a tail copies all output exactly once and in order while the files are being
// rotated. Each drain reads up to the end of the newest file, in several requests. Before each
// request, the server randomly appends lines or rotates, except during the last drain, so that the
// tail can catch up.
func TestTail(t *testing.T) {
	for seed := range uint64(testenv.Rounds(300)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var written bytes.Buffer
		files := &rotatingLog{}
		files.rotate()
		// write repeatedly rotates or appends a unique line, continuing with probability p each
		// time. Each line also goes to the expected output.
		write := func(p float64) {
			for rng.Float64() < p {
				if rng.IntN(2) == 0 {
					files.rotate()
					continue
				}
				line := fmt.Appendf(nil, "%d\n", written.Len())
				written.Write(line)
				files.files[0].text = append(files.files[0].text, line...)
			}
		}
		write(0.9) // output from before the tail starts
		paused := false
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if !paused {
				write(0.2)
			}
			files.ServeHTTP(w, req)
		}))
		var got bytes.Buffer
		box := &Sandbox{HTTP: server.Client(), Agent: strings.TrimPrefix(server.URL, "http://"), Dir: "/box"}
		x := &Tail{Sandbox: box, Name: "stdout", To: &got}
		const drains = 8
		for i := range drains {
			paused = i == drains-1
			if err := x.Drain(context.Background()); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		server.Close()
		if got.String() != written.String() {
			t.Fatalf("seed %d: %d files; got %q, want %q", seed, len(files.files), got.String(), written.String())
		}
	}
}

// TestTailFileRemoved checks that a tail continues with the oldest remaining file if its current file has
// been removed.
func TestTailFileRemoved(t *testing.T) {
	files := &rotatingLog{}
	server := httptest.NewServer(files)
	defer server.Close()
	var got strings.Builder
	box := &Sandbox{HTTP: server.Client(), Agent: strings.TrimPrefix(server.URL, "http://"), Dir: "/box"}
	x := &Tail{Sandbox: box, Name: "stdout", To: &got}

	// Only two files are kept. Skipping the drain at i == 1 lets the file that the tail was reading
	// disappear, while both unread files still exist.
	for i := range 4 {
		files.rotate()
		files.files[0].text = fmt.Appendf(nil, "%d\n", i)
		files.files = files.files[:min(len(files.files), 2)]
		if i == 1 {
			continue
		}
		if err := x.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if got.String() != "0\n1\n2\n3\n" {
		t.Errorf("got %q, want lines 0 to 3", got.String())
	}

	// Replace all files with three new ones. The tail must copy all three.
	files.files = nil
	for range 3 {
		files.rotate()
		files.files[0].text = []byte("x\n")
	}
	if err := x.Drain(t.Context()); err != nil || got.String() != "0\n1\n2\n3\nx\nx\nx\n" {
		t.Errorf("got %q, %v; want lines 0 to 3 and three lines x", got.String(), err)
	}
}
