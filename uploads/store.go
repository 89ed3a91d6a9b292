package uploads

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/uploads"
	"mezzo/internal/lanes"
	"mezzo/internal/liveness"
	"mezzo/internal/supervise"
	"mezzo/replog/state"
)

// Config configures a Store.
type Config struct {
	Dir          string        // holds the blobs; it is created with the first one
	MinFreeBytes int64         // the space that uploads leave free on the disk
	GCDelay      time.Duration // how long an upload stays after the last thing that referred to it
}

// Default returns the default settings, without Dir.
func Default() Config {
	return Config{MinFreeBytes: 2 << 30, GCDelay: time.Hour}
}

// Validate returns an error if c is invalid.
func (c Config) Validate() error {
	if c.GCDelay < time.Second {
		return fmt.Errorf("--uploads_gc_delay=%v: want at least a second: %w", c.GCDelay, errs.Invalid)
	}
	return nil
}

// Variables reads this master's replica of the log, which may be behind. *state.State implements it.
type Variables interface {
	Get(name string) state.Variable
	All(prefix string) []state.Variable
	Next(ctx context.Context, name string, version uint64) (state.Variable, error)
}

// Writer reaches the log during one term in which this master leads. *state.Term implements it.
type Writer interface {
	Fetch(ctx context.Context, name string) (state.Variable, error)
	Set(ctx context.Context, txn state.Txn, done func(error)) error
}

// Deps are the dependencies of a Store.
type Deps struct {
	// Supervisor restarts Maintain after a panic, and counts that. It may be nil.
	Supervisor *supervise.Supervisor

	Log       *slog.Logger
	Variables Variables
	// Masters returns the addresses of the log's voters, this master's first.
	Masters func() []string
	// TLS is the configuration for calls to other masters; nil in a cluster without certificates.
	TLS *tls.Config
	// NeedCertificates is true if agents and masters must present the cluster's certificates.
	NeedCertificates bool
	// Guard returns the master's guard. The Store calls it only while it serves a request.
	Guard func() *guard.Guard
	// Ledger returns the master's accounts. The Store calls it only while it leads.
	Ledger func() *ledger.Ledger
	// IsCurrent reports whether all masters and agents run this release. The Store calls it only while it serves a request.
	IsCurrent func() bool
	// Uses returns all that tasks and services refer to. While it fails, nothing is collected.
	Uses func(ctx context.Context) ([]uploads.Use, error)
}

// Store is one master's part of the store. All methods are safe for concurrent use.
type Store struct {
	// Open sets these, and they never change.
	cfg    Config
	deps   Deps
	log    *slog.Logger
	disk   *disk
	http   *http.Client                   // for other masters
	term   atomic.Pointer[term]           // nil unless this master leads
	copies singleflight.Group             // fetches from other masters, by digest
	status atomic.Pointer[uploads.Master] // the result of Maintain's latest round; never nil
	nudge  chan struct{}                  // makes Maintain begin a round
	turns  *lanes.Lanes                   // by account: listings and removals
	ctx    context.Context                // of the work that outlives a request
	stop   context.CancelFunc             // ends ctx

	reporting sync.Once // adds the space of uploads to the ledger's report
}

// Open returns a Store. It removes the partial files of an earlier process. The caller must run Maintain.
//
// Errors: errs.Invalid; those of the file system.
func Open(cfg Config, d Deps) (*Store, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	files, err := openDisk(cfg.Dir, cfg.MinFreeBytes)
	if err != nil {
		return nil, fmt.Errorf("open the uploads: %w", err)
	}
	s := &Store{cfg: cfg, deps: d, log: d.Log.With("component", "uploads"), disk: files, nudge: make(chan struct{}, 1)}
	s.turns = lanes.New(1)
	s.http = &http.Client{
		Transport:     liveness.Transport(d.TLS),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	s.status.Store(&uploads.Master{Problem: "it has just started"})
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s, nil
}

var errNotLeading = fmt.Errorf("this master does not lead; try again in a second: %w", errs.Unavailable)

// leading returns the current term.
//
// Errors: errs.Unavailable.
func (s *Store) leading() (*term, error) {
	if t := s.term.Load(); t != nil {
		return t, nil
	}
	return nil, errNotLeading
}

// Keep checks that an upload exists, and keeps it for at least Config.GCDelay. Call it before you store a
// reference that Deps.Uses will return.
//
// Errors: errs.NotFound, with the fix; errs.Invalid; errs.Unavailable unless this master leads.
func (s *Store) Keep(_ context.Context, u uploads.Use) error {
	t, err := s.leading()
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	d, err := t.catalog.Resolve(u)
	if err == nil {
		t.catalog.Touch(u.Owner, d, time.Now())
	}
	return err
}
