// Package s3 starts S3 servers for tests: one in memory, and a real one.
package s3

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"mezzo/api/mezzo/volumes"
	"mezzo/internal/testenv"
)

// The bucket that each server has, and its credentials.
const (
	Bucket    = "snapshots"
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

// Server is an S3 server that runs until its test ends.
type Server struct {
	Endpoint string // "http://IP:PORT"
	Dir      string // of a real server: each object of Bucket is a file there

	fault atomic.Pointer[http.HandlerFunc]
}

// Access returns the address and credentials for the objects below a prefix.
func (s *Server) Access(prefix string) volumes.Access {
	return volumes.Access{S3: &volumes.S3Access{
		Endpoint: s.Endpoint, Bucket: Bucket, Prefix: prefix, AccessKey: AccessKey, SecretKey: SecretKey,
	}}
}

// Fail lets h answer all requests of a fake server. nil ends that.
func (s *Server) Fail(h http.HandlerFunc) { s.fault.Store(&h) }

// Refusal returns a handler that answers with an error of S3.
func Refusal(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = w.Write([]byte("<Error><Code>" + code + "</Code><Message>the test says so</Message></Error>"))
	}
}

// Fake starts a server in memory, on the loopback interface. It accepts all credentials.
func Fake(t testing.TB) *Server {
	backend := s3mem.New()
	if err := backend.CreateBucket(Bucket); err != nil {
		t.Fatal(err)
	}
	s, healthy := &Server{}, gofakes3.New(backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if h := s.fault.Load(); h != nil && *h != nil {
			(*h)(w, r)
		} else {
			healthy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	s.Endpoint = server.URL
	return s
}

// Install returns rclone from conda-forge, or skips the test. Debian 12's rclone is too old to serve S3. Call Install before
// netns.Run, because no registry is reachable from there.
func Install(t *testing.T) string { return testenv.Conda(t, "rclone", "rclone") }

// Real starts `rclone serve s3` on a free port of an IP address of this network namespace.
func Real(t *testing.T, ip string) *Server {
	program := Install(t)
	addr, root := net.JoinHostPort(ip, testenv.FreePort()), t.TempDir()
	s := &Server{Endpoint: "http://" + addr, Dir: filepath.Join(root, Bucket)}
	if err := os.Mkdir(s.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, "serve", "s3", root, "--addr", addr, "--auth-key", AccessKey+","+SecretKey,
		"--config", os.DevNull, "--quiet")
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	testenv.Until(t, "rclone listens", func() bool {
		c, err := net.Dial("tcp", addr)
		return err == nil && c.Close() == nil
	})
	return s
}
