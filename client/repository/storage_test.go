package repository

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/kopia/kopia/repo/blob"
	"github.com/kopia/kopia/repo/blob/filesystem"
	kopias3 "github.com/kopia/kopia/repo/blob/s3"

	"mezzo/access/authority"
	"mezzo/agent/qos/disk"
	"mezzo/agent/volume/blobstore"
	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/testenv"
	"mezzo/test/harness/s3"
)

// buffer implements blob.OutputBuffer.
type buffer struct{ bytes.Buffer }

func (b *buffer) Length() int { return b.Len() }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, a volumes.Access) *Storage {
	t.Helper()
	s, err := New(a)
	must(t, err)
	t.Cleanup(func() { s.Close(t.Context()) })
	return s
}

func ids(t *testing.T, s blob.Storage, prefix blob.ID) []blob.ID {
	t.Helper()
	all, err := blob.ListAllBlobs(t.Context(), s, prefix)
	must(t, err)
	return slices.Sorted(slices.Values(blob.IDsFromMetadata(all)))
}

func agentHandler(dir string, headroom float64) http.Handler {
	allow := func(http.ResponseWriter, *http.Request, api.Name) blobstore.Permit {
		return func() error { return nil }
	}
	manager := disk.New(disk.Config{WorkDir: dir, Headroom: headroom})
	check := func(r disk.Request) error { return manager.Check(context.Background(), r) }
	return blobstore.NewServer(blobstore.New(blobstore.Config{Dir: dir, Check: check}), allow)
}

func serve(t *testing.T, h http.Handler) func(name string) volumes.Access {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return func(name string) volumes.Access {
		return volumes.Access{Peer: &volumes.PeerAccess{URL: server.URL + api.BlobsAt + "/" + name}}
	}
}

const pack = "p0123456789abcdef0123456789abcdef-s0123456789abcdef012"

// checkContract checks what the comments of blob.Storage promise, and that kopia's own driver finds the same blobs.
func checkContract(t *testing.T, at func(name string) volumes.Access, stock func(name string) (blob.Storage, error)) {
	ctx, s, neighbour := t.Context(), open(t, at("volumes/shop/db")), open(t, at("volumes/shop/db2"))
	var out buffer
	_, statErr := s.GetMetadata(ctx, pack)
	if err := s.GetBlob(ctx, pack, 0, -1, &out); !errors.Is(err, blob.ErrBlobNotFound) || !errors.Is(statErr, blob.ErrBlobNotFound) ||
		len(ids(t, s, "")) > 0 {
		t.Fatalf("a repository that does not exist: %v, %v", err, statErr)
	}
	var written time.Time
	must(t, s.PutBlob(ctx, pack, Bytes("replaced"), blob.PutOptions{}))
	must(t, s.PutBlob(ctx, pack, Bytes("0123456789"), blob.PutOptions{GetModTime: &written}))
	must(t, s.PutBlob(ctx, "kopia.repository", Bytes(""), blob.PutOptions{}))
	must(t, neighbour.PutBlob(ctx, "p2", Bytes("next door"), blob.PutOptions{}))
	if m, err := s.GetMetadata(ctx, pack); err != nil || m.Length != 10 || written.IsZero() || !m.Timestamp.Equal(written) {
		t.Errorf("metadata: %v, %v; written at %v", m, err, written)
	}
	for _, c := range []struct {
		offset, length int64
		want           string
		err            error
	}{
		{0, -1, "0123456789", nil}, {0, 1, "0", nil}, {7, 3, "789", nil}, {3, 0, "", nil},
		{8, 3, "", blob.ErrInvalidRange}, {11, 1, "", blob.ErrInvalidRange}, {-1, 1, "", blob.ErrInvalidRange},
	} {
		if err := s.GetBlob(ctx, pack, c.offset, c.length, &out); !errors.Is(err, c.err) || err == nil && out.String() != c.want {
			t.Errorf("%d bytes at %d: %q, %v; want %q, %v", c.length, c.offset, &out, err, c.want, c.err)
		}
	}
	if got := ids(t, s, "p"); !slices.Equal(got, []blob.ID{pack}) {
		t.Errorf("the packs are %v", got)
	}
	for dir, want := range map[string][]string{"volumes/shop": {"db", "db2"}, "volumes/sho": nil} {
		if got, err := Index(ctx, at(dir)); err != nil || !slices.Equal(slices.Sorted(slices.Values(got)), want) {
			t.Errorf("the index of %s: %v, %v; want %v", dir, got, err, want)
		}
	}
	theirs, err := stock("volumes/shop/db")
	must(t, err)
	must(t, theirs.GetBlob(ctx, pack, 0, -1, &out))
	if got := ids(t, theirs, ""); out.String() != "0123456789" || !slices.Equal(got, []blob.ID{"kopia.repository", pack}) {
		t.Errorf("kopia's own driver finds %v, with %q", got, &out)
	}
	must(t, errors.Join(s.DeleteBlob(ctx, pack), s.DeleteBlob(ctx, pack)))
	if got := ids(t, s, ""); !slices.Equal(got, []blob.ID{"kopia.repository"}) {
		t.Errorf("after a deletion: %v", got)
	}
	must(t, errors.Join(Erase(ctx, at("volumes/shop/db")), Erase(ctx, at("volumes/shop/db"))))
	if own, other := ids(t, s, ""), ids(t, neighbour, ""); len(own) != 0 || len(other) != 1 {
		t.Errorf("after Erase: %v, and next door %v", own, other)
	}
	checkStreams(t, open(t, at("masters")))
}

func checkStreams(t *testing.T, s *Storage) {
	content := make([]byte, partBytes+1000)
	rand.Read(content)
	must(t, s.PutStream(t.Context(), "whole", bytes.NewReader(content)))
	if s.PutStream(t.Context(), "half", io.MultiReader(bytes.NewReader(content), iotest.ErrReader(errors.New("broken")))) == nil {
		t.Error("a broken stream was stored")
	}
	body, err := s.GetStream(t.Context(), "whole")
	must(t, err)
	defer body.Close()
	if got, err := io.ReadAll(body); err != nil || !bytes.Equal(got, content) || !slices.Equal(ids(t, s, ""), []blob.ID{"whole"}) {
		t.Errorf("read %d of %d bytes: %v; the files are %v", len(got), len(content), err, ids(t, s, ""))
	}
}

func TestAgent(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "repositories")
	checkContract(t, serve(t, agentHandler(dir, 0)), func(name string) (blob.Storage, error) {
		return filesystem.New(t.Context(), &filesystem.Options{Path: filepath.Join(dir, name)}, false)
	})
}

func checkBucket(t *testing.T, server *s3.Server) {
	checkContract(t, func(name string) volumes.Access { return server.Access("c1/" + name + "/") }, func(name string) (blob.Storage, error) {
		return kopias3.New(t.Context(), &kopias3.Options{
			BucketName: s3.Bucket, Prefix: "c1/" + name + "/", Endpoint: strings.TrimPrefix(server.Endpoint, "http://"), DoNotUseTLS: true,
			AccessKeyID: s3.AccessKey, SecretAccessKey: s3.SecretKey,
		}, false)
	})
}

func TestFakeS3(t *testing.T) { checkBucket(t, s3.Fake(t)) }

// proxyTo starts a server in front of a fake one. It answers a request itself if refuse returns true.
func proxyTo(t *testing.T, server *s3.Server, refuse func(http.ResponseWriter, *http.Request) bool) *httptest.Server {
	target, err := url.Parse(server.Endpoint)
	must(t, err)
	next := httputil.NewSingleHostReverseProxy(target)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !refuse(w, r) {
			next.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(front.Close)
	return front
}

// Amazon denies GetBucketLocation to a key that may only list, read, write and delete. It names the region when it refuses a request
// that was signed for another one, or was sent to another one's host.
func TestBucketInAnotherRegion(t *testing.T) {
	for status, code := range map[int]string{400: "AuthorizationHeaderMalformed", 301: "PermanentRedirect"} {
		server := s3.Fake(t)
		a := server.Access("c1/")
		a.S3.Endpoint = proxyTo(t, server, func(w http.ResponseWriter, r *http.Request) bool {
			switch {
			case r.URL.Query().Has("location"):
				s3.Refusal(403, "AccessDenied")(w, r)
			case !strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/s3/"):
				w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
				s3.Refusal(status, code)(w, r)
			default:
				return false
			}
			return true
		}).URL
		must(t, open(t, a).PutStream(t.Context(), "backup", strings.NewReader("x")))
		if got := ids(t, open(t, a), ""); !slices.Equal(got, []blob.ID{"backup"}) {
			t.Errorf("after %s: the files are %v", code, got)
		}
	}
}

// The library treats Google's host name apart. All connections go to the fake server.
func TestStreamsToGoogle(t *testing.T) {
	server := s3.Fake(t)
	front := proxyTo(t, server, func(w http.ResponseWriter, r *http.Request) bool {
		if strings.HasPrefix(r.Host, s3.Bucket+".") {
			r.URL.Path = "/" + s3.Bucket + r.URL.Path
		}
		if r.ContentLength < 0 { // Google takes no signed request in chunks
			s3.Refusal(411, "MissingContentLength")(w, r)
		}
		return r.ContentLength < 0
	})
	a := server.Access("masters/")
	a.S3.Endpoint = "http://storage.googleapis.com"
	s := open(t, a)
	s.transport.next.Proxy = nil
	s.transport.next.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, front.Listener.Addr().String())
	}
	checkStreams(t, s)
}

func TestRealS3(t *testing.T) {
	testenv.Long(t)
	server := s3.Real(t, "127.0.0.1")
	checkBucket(t, server)
	a := server.Access("c1/")
	a.S3.SecretKey = "wrong"
	wantFailure(t, open(t, a).PutBlob(t.Context(), pack, Bytes("x"), blob.PutOptions{}), volumes.Other, "credentials")
}

func wantFailure(t *testing.T, err error, f volumes.Failure, words string) {
	t.Helper()
	if failureOf(err) != f || !strings.Contains(err.Error(), words) || strings.Contains(err.Error(), s3.SecretKey) {
		t.Errorf("got %q, %v; want %q with %q", failureOf(err), err, f, words)
	}
}

func TestFailuresOfS3(t *testing.T) {
	server := s3.Fake(t)
	for _, c := range []struct {
		status  int
		code    string
		failure volumes.Failure
		words   string
	}{
		{507, "XMinioStorageFull", volumes.Full, "more space"},
		{403, "QuotaExceeded", volumes.Full, "more space"},
		{403, "SignatureDoesNotMatch", volumes.Other, "mezzo admin repository set"},
		{404, "NoSuchBucket", volumes.Other, "create it"},
		{503, "SlowDown", volumes.Unreachable, "check that the server runs"},
	} {
		server.Fail(s3.Refusal(c.status, c.code))
		a := server.Access("c1/")
		a.S3.Region = "here"
		s := open(t, a)
		s.retryFor = 0
		wantFailure(t, s.PutBlob(t.Context(), pack, Bytes("x"), blob.PutOptions{}), c.failure, c.words)
		wantFailure(t, s.GetBlob(t.Context(), pack, 0, -1, &buffer{}), c.failure, c.words)
		wantFailure(t, s.ListBlobs(t.Context(), "", nil), c.failure, c.words)
	}
}

func TestFullAgent(t *testing.T) {
	s := open(t, serve(t, agentHandler(filepath.Join(t.TempDir(), "r"), 1))("volumes/shop/db"))
	wantFailure(t, s.PutBlob(t.Context(), pack, Bytes(make([]byte, 20<<20)), blob.PutOptions{}), volumes.Full, "--gc_disk_headroom")
	if got := ids(t, s, ""); len(got) > 0 {
		t.Errorf("the agent has %v", got)
	}
}

// TestFullTargetOfMove checks the advice: neither S3 nor retention helps a move.
func TestFullTargetOfMove(t *testing.T) {
	s := open(t, serve(t, agentHandler(filepath.Join(t.TempDir(), "r"), 1))("moves/shop/db"))
	wantFailure(t, s.PutBlob(t.Context(), pack, Bytes(make([]byte, 20<<20)), blob.PutOptions{}), volumes.Full, "or choose another target")
}

// TestSilence checks that a server which stops, before or during its answer, costs one wait in all.
func TestSilence(t *testing.T) {
	for _, begins := range []bool{false, true} {
		var requests atomic.Int64
		silent := func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			if begins {
				w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
				w.Header().Set("Content-Length", "10")
				w.(http.Flusher).Flush()
			}
			<-r.Context().Done()
		}
		server := s3.Fake(t)
		server.Fail(silent)
		bucket := server.Access("c1/")
		bucket.S3.Region = "here"
		for _, a := range []volumes.Access{serve(t, http.HandlerFunc(silent))("masters"), bucket} {
			s := open(t, a)
			s.transport.patience = 200 * time.Millisecond
			for range 3 {
				wantFailure(t, s.GetBlob(t.Context(), pack, 0, -1, &buffer{}), volumes.Unreachable, "no answer")
			}
		}
		if n := requests.Load(); n > 2 {
			t.Errorf("two servers got %d requests", n)
		}
	}
}

func TestShortOutage(t *testing.T) {
	var requests atomic.Int64
	agent := agentHandler(filepath.Join(t.TempDir(), "r"), 0)
	s := open(t, serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) <= 2 {
			panic(http.ErrAbortHandler)
		}
		agent.ServeHTTP(w, r)
	}))("volumes/shop/db"))
	s.retryFor = time.Hour
	var out buffer
	must(t, s.PutBlob(t.Context(), pack, Bytes("whole"), blob.PutOptions{}))
	if err := s.GetBlob(t.Context(), pack, 0, -1, &out); err != nil || out.String() != "whole" {
		t.Errorf("got %q, %v", &out, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.DeleteBlob(ctx, pack); !errors.Is(err, context.Canceled) || len(ids(t, s, "")) != 1 {
		t.Errorf("a canceled call: %v", err)
	}
}

// TestOnlyTheNamedMachine checks that no other server gets the ticket, or can pretend to store a snapshot.
func TestOnlyTheNamedMachine(t *testing.T) {
	now := time.Now()
	cluster, err := authority.New()
	must(t, err)
	foreign, err := authority.New()
	must(t, err)
	roots, err := cluster.Trust()
	must(t, err)
	for _, c := range []struct {
		signer   *authority.Authority
		machine  authority.Machine
		accepted bool
	}{
		{cluster, authority.Machine{Kind: authority.Agent, ID: "aa"}, true},
		{cluster, authority.Machine{Kind: authority.Agent, ID: "bb"}, false},
		{cluster, authority.Machine{Kind: authority.Master, ID: "aa"}, false},
		{foreign, authority.Machine{Kind: authority.Agent, ID: "aa"}, false},
	} {
		key, request, err := authority.NewKey()
		must(t, err)
		certificate, err := c.signer.Sign(c.machine, authority.Request{PublicKey: request}, now)
		must(t, err)
		identity, err := authority.NewIdentity(certificate, key, roots)
		must(t, err)
		server := httptest.NewUnstartedServer(agentHandler(filepath.Join(t.TempDir(), "r"), 0))
		server.TLS = authority.Server(func() *authority.Identity { return identity })
		server.StartTLS()
		t.Cleanup(server.Close)
		err = open(t, volumes.Access{Peer: &volumes.PeerAccess{
			URL: server.URL + api.BlobsAt + "/masters", Roots: roots.Roots, Machines: []string{"aa"}, Ticket: "t",
		}}).DeleteBlob(t.Context(), pack)
		if c.accepted {
			must(t, err)
		} else {
			wantFailure(t, err, volumes.Unreachable, "another machine")
		}
	}
}

// failureOf returns the kind of the *Error in err, or "" if there is none.
func failureOf(err error) volumes.Failure {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.failure
	}
	return ""
}
