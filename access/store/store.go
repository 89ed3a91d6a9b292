package store

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"mezzo/access"
	"mezzo/access/authority"
	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/access/password"
	"mezzo/api/errs"
	"mezzo/api/mezzo/audit"
	"mezzo/internal/atomicfile"
	"mezzo/internal/cadence"
	"mezzo/internal/clock/system"
	"mezzo/internal/pause"
)

// Log is the variable of the replicated log that holds the sealed State. Its version is that of the
// variable, not State.Version; 0 means that nothing is stored.
type Log interface {
	// Get returns the variable as this master's replica knows it.
	Get() (sealed []byte, version uint64)
	// Wait waits until the variable has another version.
	Wait(ctx context.Context, version uint64) error
	// Store replaces the variable if it still has that version.
	//
	// Errors: errs.Unavailable if it has not, or if this master does not lead.
	Store(ctx context.Context, version uint64, sealed []byte) error
	// Leader returns the address of the leader, or "", and whether it is this master.
	Leader() (addr string, isSelf bool)
}

// Config describes the Store of a master.
type Config struct {
	Dir     string            // where the copy is saved; readable only by the user that mezzo runs as
	ID      string            // the machine ID of this master
	SealKey authority.SealKey // encrypts the State, in the log and in Dir
	TLS     *tls.Config       // for calls to the leader, with this master's certificate
	// Credentials is the path of a credentials file, which need not exist. It may be empty.
	Credentials string
	Rules       string // the value of --acls: JSON, a path, or empty
	Log, Audit  *slog.Logger
	Trail       guard.Trail // gets the same entries as Audit; may be nil
	// Restored returns the time of the restore after which the cluster is paused, or the zero time. It may be nil.
	Restored func() time.Time
}

const (
	stateFile = "access.sealed" // in Config.Dir
	sealName  = "access"        // keeps other sealed texts from passing as the State
)

// Store holds the logins and rules on a master. It implements guard.Cluster, and is safe for
// concurrent use.
type Store struct {
	*feed
	cfg     Config                      // never changed after Open
	log     Log                         // where the State is stored
	client  *http.Client                // calls the leader
	checker *password.Checker[struct{}] // runs the slow hashes
	files   *files                      // only Open and Run use it

	latest    atomic.Pointer[snapshot] // never nil
	stored    chan struct{}            // closed once latest has a stored State
	setStored func()                   // closes stored; idempotent

	// lastAsked holds the time of CatchUp's last question to the leader. It is empty while a caller has its turn.
	lastAsked chan time.Time

	changeMu sync.Mutex // held from reading the log until a change is stored

	mu         sync.Mutex // held while latest is replaced; guards the following fields
	logVersion uint64     // the version of the log's variable that was read last
	inLog      uint64     // State.Version of that variable
	unsaved    bool       // the copy on disk is older than latest
}

// snapshot is one version of the State. It is immutable.
type snapshot struct {
	// state has the Version 0 while the cluster has stored none. It then holds this master's own
	// files.
	state    *directory.State
	sealed   []byte        // nil if state is not stored
	view     []byte        // the encoded View; nil if state is not stored
	replaced chan struct{} // closed when a newer snapshot exists
}

// Open reads this master's copy of the State and its files. Run keeps them up to date.
//
// Errors: errs.Invalid if a file is not valid.
func Open(cfg Config, l Log) (*Store, error) {
	st := &Store{
		feed: newFeed(), cfg: cfg, log: l, client: newClient(cfg.TLS), stored: make(chan struct{}),
		checker: password.NewChecker[struct{}](max(1, runtime.GOMAXPROCS(0)/4)), lastAsked: make(chan time.Time, 1),
	}
	st.lastAsked <- time.Time{}
	st.setStored = sync.OnceFunc(func() { close(st.stored) })
	st.latest.Store(&snapshot{state: &directory.State{}, replaced: make(chan struct{})})
	var err error
	if st.files, err = openFiles(cfg); err != nil {
		return nil, err
	}
	sealed, err := os.ReadFile(filepath.Join(cfg.Dir, stateFile))
	if err == nil {
		err = st.adopt(sealed)
		st.unsaved = false
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Log.Warn("this master's copy of the accounts and rules is unusable; it waits for the log's", "err", err)
	}
	st.preview()
	if st.files.areIn(st.state()) {
		st.setReady()
	}
	return st, nil
}

func (st *Store) state() *directory.State { return st.latest.Load().state }

// Intervals of Run.
const (
	fileInterval  = time.Second           // between two looks at the files
	startInterval = 20 * time.Millisecond // between two looks for a leader, while logins wait
)

// Run follows the log and this master's files until ctx ends.
func (st *Store) Run(ctx context.Context) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() {
		for st.log.Wait(ctx, st.Refresh()) == nil {
		}
	})
	if st.state().Version != 0 { // if no leader imports the edited files soon, the copy is better than nothing
		defer time.AfterFunc(awaitTimeout/2, st.setReady).Stop()
	}
	lastErr := ""
	for lookAt := time.Now().Add(cadence.Next(fileInterval)); ; {
		if now := time.Now(); !now.Before(lookAt) {
			lookAt = now.Add(cadence.Next(fileInterval))
			if st.files.reload() {
				st.preview()
			}
		}
		err := errors.Join(st.syncFiles(ctx), st.save())
		if _, leads := st.log.Leader(); leads && err == nil { // agents need the locks even if nobody logs in at a master
			err = st.lockAfterRestore(ctx)
		}
		if err != nil && err.Error() != lastErr && ctx.Err() == nil {
			st.cfg.Log.Warn("the accounts and rules can't be stored yet; retrying", "err", err)
		}
		lastErr = fmt.Sprint(err)
		wait := time.Until(lookAt)
		select {
		case <-st.ready:
		default:
			if err == nil {
				wait = startInterval
			}
		}
		if pause.For(ctx, wait) != nil {
			return
		}
	}
}

// Refresh adopts the State in this master's replica of the log, and returns the version of its variable.
func (st *Store) Refresh() (logVersion uint64) {
	st.mu.Lock()
	defer st.mu.Unlock()
	sealed, version := st.log.Get()
	if version == st.logVersion || version == 0 {
		return version
	}
	st.logVersion = version
	st.inLog = unreadable
	s, err := st.unseal(sealed)
	if err == nil {
		err = st.adoptLocked(s, sealed)
	}
	if err != nil {
		st.cfg.Log.Error("can't use the accounts and rules in the log; the previous ones still apply", "err", err)
		return version
	}
	st.inLog = s.Version
	if err := st.saveLocked(); err != nil {
		st.cfg.Log.Debug("can't save the accounts and rules; retrying", "err", err)
	}
	return version
}

// unreadable is Store.inLog if this master can't read the log's State. It then must not overwrite it.
const unreadable = directory.Permanent

func (st *Store) unseal(sealed []byte) (*directory.State, error) {
	text, err := st.cfg.SealKey.Open(sealName, sealed)
	if err != nil {
		return nil, err
	}
	return directory.Decode(text)
}

// adopt is like adoptLocked for a State that is still sealed.
func (st *Store) adopt(sealed []byte) error {
	s, err := st.unseal(sealed)
	if err != nil {
		return err
	}
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.adoptLocked(s, sealed)
}

// adoptLocked puts a stored State in force. It ignores an older one, because a replica sees those while
// it catches up.
func (st *Store) adoptLocked(s *directory.State, sealed []byte) error {
	if s.Version <= st.state().Version {
		return nil
	}
	v, err := s.View()
	if err != nil {
		return err
	}
	st.publish(v)
	close(st.latest.Swap(&snapshot{state: s, sealed: sealed, view: v.Encode(), replaced: make(chan struct{})}).replaced)
	st.unsaved = true
	st.setStored()
	return nil
}

// preview puts this master's own files in force, unless the cluster has stored a State.
func (st *Store) preview() {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.state().Version != 0 {
		return
	}
	s := &directory.State{Accounts: map[string]directory.Account{}, FileRules: new(st.files.rules)}
	for name, l := range st.files.logins(func(c access.Credential) string { return password.Fast(c.Secret) }) {
		s.Accounts[name] = directory.Account{Login: &l, Imported: &l, Teams: s.FirstTeams(l.Level)}
	}
	v, _ := s.View() // the rules were valid when they were read
	st.publish(v)
	close(st.latest.Swap(&snapshot{state: s, replaced: make(chan struct{})}).replaced)
}

func (st *Store) save() error {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.saveLocked()
}

func (st *Store) saveLocked() error {
	if !st.unsaved {
		return nil
	}
	if err := atomicfile.Write(filepath.Join(st.cfg.Dir, stateFile), st.latest.Load().sealed, 0o600); err != nil {
		return fmt.Errorf("save a copy: %w", err)
	}
	st.unsaved = false
	return nil
}

// change applies a change on the leader, once the leader has imported its own files.
//
// Errors: those of c; errs.Unavailable.
func (st *Store) change(ctx context.Context, c directory.Change) error {
	if !await(ctx, st.stored) {
		return fmt.Errorf("the leader is still importing its files; try again: %w", errs.Unavailable)
	}
	return st.commit(ctx, c)
}

// commit applies a change, writes the result to the log, and puts it in force. It also writes an
// unchanged State if the log lacks it, as after `mezzo admin replog initialize`.
func (st *Store) commit(ctx context.Context, c directory.Change) error {
	st.changeMu.Lock()
	defer st.changeMu.Unlock()
	if _, leads := st.log.Leader(); !leads {
		return fmt.Errorf("this master does not lead: %w", errs.Unavailable)
	}
	logVersion := st.Refresh()
	s, inLog := st.state(), st.versionInLog()
	switch {
	case inLog == unreadable:
		return fmt.Errorf("this master can't read the accounts and rules in the log; its own log says why: %w", errs.Corrupt)
	case s.Version == 0:
		s = &directory.State{} // a preview has fast hashes, which must not be stored
	}
	now, clock := system.Now()
	if !clock.Settled(now) {
		c = s.KeepingSessions(c)
	}
	next, err := s.Apply(now, c)
	if err != nil || next.Version == inLog {
		return err
	}
	if _, err := next.View(); err != nil {
		return err
	}
	sealed, err := st.cfg.SealKey.Seal(sealName, next.Encode())
	if err != nil {
		return err
	}
	if err := st.log.Store(ctx, logVersion, sealed); err != nil {
		return err
	}
	st.Refresh()
	if st.state().Version >= next.Version {
		return nil
	}
	return st.adopt(sealed) // the replica has not applied the entry yet
}

func (st *Store) versionInLog() uint64 {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.inLog
}

// syncFiles merges this master's files into the State if they have changed. A follower sends them to
// the leader. Logins may begin once the files are merged, or it is certain that no State exists.
func (st *Store) syncFiles(ctx context.Context) error {
	s := st.state()
	if st.files.areIn(s) {
		st.setReady()
		if s.Version <= st.versionInLog() {
			return nil
		}
	}
	leader, leads := st.log.Leader()
	switch {
	case leads:
		if st.Refresh() == 0 && s.Version == 0 {
			st.setReady()
		}
		if err := st.importFiles(ctx, st.cfg.ID, st.files.report(), st.commit); err != nil {
			return err
		}
	case leader == "" || st.files.areIn(s):
		return nil
	default:
		var answer filesAnswer
		err := post(ctx, st.client, leader, "/access/files", st.files.report(), &answer)
		if err == nil {
			err = st.adopt(answer.Sealed)
		}
		if err != nil {
			return err
		}
		st.logIgnored(st.cfg.ID, answer.Ignored)
	}
	st.setReady()
	return nil
}

// importFiles merges the files of a master with apply, which is st.commit or st.change, and records the changes.
func (st *Store) importFiles(
	ctx context.Context, master string, r *filesReport, apply func(context.Context, directory.Change) error,
) error {
	err := apply(ctx, directory.Import(master, r.Files, r.Rules, &r.notes))
	if err != nil {
		return err
	}
	for _, what := range r.notes.Changed {
		e := audit.Entry{Account: "(files of a master)", From: "local", Action: what.With("master", master), Outcome: audit.OK}
		guard.AuditEvent(st.cfg.Audit, st.cfg.Trail, e)
	}
	st.logIgnored(master, r.notes.Ignored)
	return nil
}

func (st *Store) logIgnored(master string, notes []string) {
	for _, why := range notes {
		st.cfg.Log.Warn("a part of --credentials or --acls is ignored", "master", master, "why", why)
	}
}

// ForAgents returns the encoded View with its version, and a channel that is closed when there is a
// newer one. view is nil while the cluster has stored no State. The caller must not change it.
func (st *Store) ForAgents() (view []byte, version uint64, replaced <-chan struct{}) {
	s := st.latest.Load()
	return s.view, s.state.Version, s.replaced
}

// Generated implements guard.Cluster. In a stored State, only generated secrets have fast hashes.
func (st *Store) Generated(principal, secret string) (c access.Caller, right bool) {
	s := st.state()
	a := s.Accounts[principal]
	if s.Version == 0 || a.Login == nil || !password.MatchesFast(a.Login.Hash, secret) {
		return access.Caller{}, false
	}
	return access.Caller{Principal: principal, Level: a.Login.Level, Generation: a.Generation}, true
}

// Password implements guard.Cluster.
func (st *Store) Password(ctx context.Context, q password.Question) (c access.Caller, right bool, err error) {
	account := st.state().Accounts[q.Principal]
	var l directory.Login // an unknown principal has no hash, so no secret matches
	if account.Login != nil {
		l = *account.Login
	}
	right = password.MatchesFast(l.Hash, q.Secret)
	if !right {
		q.Stamp = l.Hash
		_, right, err = st.checker.Check(ctx, q, func() (struct{}, bool, error) {
			return struct{}{}, password.MatchesSlow(l.Hash, q.Secret), nil
		})
	}
	if !right {
		return access.Caller{}, false, err
	}
	return access.Caller{Principal: q.Principal, Level: l.Level, Generation: account.Generation}, true, nil
}
