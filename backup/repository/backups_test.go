package repository

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kopia/kopia/repo/blob"

	backupapi "mezzo/api/mezzo/backup"
	api "mezzo/api/mezzo/repository"
	"mezzo/replog"
	"mezzo/replog/state"
	"mezzo/test/harness/s3"
)

// soleMaster is a cluster of one master, which leads.
type soleMaster struct {
	*testCluster
	state *state.State
	term  *state.Term
}

func (m soleMaster) State() *state.State { return m.state }
func (m soleMaster) Term() *state.Term   { return m.term }

func (soleMaster) WriteBackup(_ context.Context, w io.Writer) error {
	now := time.Now()
	return backupapi.NewWriter(w, now).Close(backupapi.Manifest{Taken: now})
}

// backupSite is a Server whose bucket misbehaves on request.
type backupSite struct {
	*Server
	t *testing.T
	// substitute, unless nil, has the name of the backup that the bucket returns in place of any other.
	substitute     atomic.Pointer[string]
	refusesDeletes atomic.Bool
	front          *httptest.Server // the bucket's endpoint
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newBackupSite(t *testing.T) *backupSite {
	quiet := slog.New(slog.DiscardHandler)
	log := must(replog.Open(replog.Config{Dir: t.TempDir(), Addr: "127.0.0.1:5050", Bootstrap: true},
		replog.Deps{Log: quiet, Fatal: func(err error) { t.Error(err) }}))
	m := soleMaster{testCluster: &testCluster{}, state: state.Open(log, state.Config{})}
	t.Cleanup(func() {
		m.state.Close()
		log.Close()
	})
	m.term = must(m.state.Lead(t.Context(), must(log.Elect(t.Context()))))
	site := &backupSite{Server: New(Deps{Log: quiet, Ensemble: m, Masters: m, Variable: "repository"}), t: t}
	healthy := httputil.NewSingleHostReverseProxy(must(url.Parse(s3.Fake(t).Endpoint)))
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name := site.substitute.Load(); name != nil && r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, ".backup") {
			r.URL.Path = path.Join(path.Dir(r.URL.Path), *name)
		}
		if r.Method == http.MethodDelete && site.refusesDeletes.Load() {
			s3.Refusal(http.StatusForbidden, "AccessDenied")(w, r)
			return
		}
		healthy.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	site.front = front
	b := bucket("s3://"+s3.Bucket, front.URL)
	b.Region = "here"
	must(site.update(t.Context(), func(all *settings) error { return change(all, api.Change{Set: b}) }))
	if !site.backUpAndRecord(t.Context()) {
		t.Fatal(must(site.read()).Error)
	}
	return site
}

// files returns the names of the files in the bucket, and those of the records, both sorted.
func (s *backupSite) files() (stored, recorded []string) {
	ctx, all := s.t.Context(), must(s.read())
	place := must(s.openBackups(all, Agent{Store: all.Backups[0].Store}))
	defer place.Close(ctx)
	for _, m := range must(blob.ListAllBlobs(ctx, place, "")) {
		stored = append(stored, string(m.BlobID))
	}
	for _, b := range all.Backups {
		recorded = append(recorded, b.Name)
	}
	slices.Sort(stored)
	slices.Sort(recorded)
	return stored, recorded
}

// TestOlderBackupIsNoReadBack checks that a store can't make good backups expire by returning one of them for each new one.
func TestOlderBackupIsNoReadBack(t *testing.T) {
	s := newBackupSite(t)
	s.substitute.Store(&must(s.read()).Backups[0].Name)
	if s.backUpAndRecord(t.Context()) {
		t.Error("the backup counts as good")
	}
	if stored, recorded := s.files(); len(stored) != 1 || !slices.Equal(stored, recorded) {
		t.Errorf("the bucket has %v, and the records have %v; want the first backup", stored, recorded)
	}
}

// TestFailedBackupIsDeletedLater checks that the masters remember the file of a failed backup until they have deleted it.
func TestFailedBackupIsDeletedLater(t *testing.T) {
	s := newBackupSite(t)
	s.substitute.Store(new("missing"))
	s.refusesDeletes.Store(true)
	if s.backUpAndRecord(t.Context()) {
		t.Fatal("the backup counts as good")
	}
	s.substitute.Store(nil)
	s.refusesDeletes.Store(false)
	if !s.backUpAndRecord(t.Context()) {
		t.Fatal(must(s.read()).Error)
	}
	if stored, recorded := s.files(); len(stored) != 2 || !slices.Equal(stored, recorded) {
		t.Errorf("the bucket has %v, and the records have %v; want the two good backups", stored, recorded)
	}
}

// TestFailedBackupNamesTheStore checks that an error before the first byte is the store's, and not that of the closed pipe.
func TestFailedBackupNamesTheStore(t *testing.T) {
	s := newBackupSite(t)
	all := must(s.read())
	place := must(s.openBackups(all, Agent{Store: all.Backups[0].Store}))
	defer place.Close(t.Context())
	s.front.Close()
	_, err := s.store(t.Context(), place, "next.backup", all.Keys[0].Text)
	if err == nil || !strings.Contains(err.Error(), s.front.Listener.Addr().String()) {
		t.Errorf("got %v, want an error that names the server", err)
	}
}

// TestFirstKey checks that the key of `mezzo init` becomes the cluster's key even if a request comes first, and leaves the disk.
func TestFirstKey(t *testing.T) {
	s, first := newBackupSite(t), strings.Repeat("5a", api.KeyBytes)
	s.deps.Variable, s.deps.FirstKeyFile = "of a new cluster", filepath.Join(t.TempDir(), api.FirstKeyFile)
	if err := os.WriteFile(s.deps.FirstKeyFile, []byte(first+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	must(s.update(t.Context(), func(all *settings) error {
		all.ensureKey(false /* forMove */)
		return nil
	}))
	s.saveFirstKey(t.Context())
	if keys := must(s.read()).Keys; len(keys) != 1 || keys[0].Text != first || !s.Status().HasWarning(api.KeyWarning) {
		t.Errorf("the keys are %v, with the warnings %v", keys, s.Status().Warnings)
	}
	if _, err := os.Stat(s.deps.FirstKeyFile); err == nil {
		t.Error("the file still exists")
	}
}
