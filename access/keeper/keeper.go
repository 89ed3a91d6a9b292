package keeper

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
	"mezzo/access/password"
	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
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

// Config describes the Keeper of a master.
type Config struct {
	Dir     string            // where the copy is saved; readable only by the user that mezzo runs as
	ID      string            // the machine ID of this master
	SealKey authority.SealKey // encrypts the State, in the log and in Dir
	TLS     *tls.Config       // for calls to the leader, with this master's certificate
	// Credentials is the path of a credentials file, which need not exist. It may be empty.
	Credentials string
	Rules       string // the value of --acls: JSON, a path, or empty
	Log, Audit  *slog.Logger
}

const (
	stateFile = "access.sealed" // in Config.Dir
	sealName  = "access"        // keeps other sealed texts from passing as the State
)

// Keeper holds the logins and rules on a master. It implements guard.Cluster, and is safe for
// concurrent use.
type Keeper struct {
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
func Open(cfg Config, l Log) (*Keeper, error) {
	k := &Keeper{
		feed: newFeed(), cfg: cfg, log: l, client: newClient(cfg.TLS), stored: make(chan struct{}),
		checker: password.NewChecker[struct{}](max(1, runtime.GOMAXPROCS(0)/4)), lastAsked: make(chan time.Time, 1),
	}
	k.lastAsked <- time.Time{}
	k.setStored = sync.OnceFunc(func() { close(k.stored) })
	k.latest.Store(&snapshot{state: &directory.State{}, replaced: make(chan struct{})})
	var err error
	if k.files, err = openFiles(cfg); err != nil {
		return nil, err
	}
	sealed, err := os.ReadFile(filepath.Join(cfg.Dir, stateFile))
	if err == nil {
		err = k.adopt(sealed)
		k.unsaved = false
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Log.Warn("this master's copy of the logins and rules is unusable; it waits for the log's", "err", err)
	}
	k.preview()
	if k.files.areIn(k.state()) {
		k.setReady()
	}
	return k, nil
}

func (k *Keeper) state() *directory.State { return k.latest.Load().state }

// Intervals of Run.
const (
	fileInterval  = 500 * time.Millisecond // between two looks at the files
	startInterval = 20 * time.Millisecond  // between two looks for a leader, while logins wait
)

// Run follows the log and this master's files until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	watcher.Go(func() {
		for k.log.Wait(ctx, k.Refresh()) == nil {
		}
	})
	if k.state().Version != 0 { // if no leader imports the edited files soon, the copy is better than nothing
		defer time.AfterFunc(awaitTimeout/2, k.setReady).Stop()
	}
	lastErr := ""
	for lookedAt := time.Now(); ; {
		if time.Since(lookedAt) >= fileInterval {
			lookedAt = time.Now()
			if k.files.reload() {
				k.preview()
			}
		}
		err := errors.Join(k.syncFiles(ctx), k.save())
		if err != nil && err.Error() != lastErr && ctx.Err() == nil {
			k.cfg.Log.Warn("the logins and rules can't be stored yet; retrying", "err", err)
		}
		lastErr = fmt.Sprint(err)
		wait := fileInterval
		select {
		case <-k.ready:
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
func (k *Keeper) Refresh() (logVersion uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	sealed, version := k.log.Get()
	if version == k.logVersion || version == 0 {
		return version
	}
	k.logVersion = version
	k.inLog = unreadable
	s, err := k.unseal(sealed)
	if err == nil {
		err = k.adoptLocked(s, sealed)
	}
	if err != nil {
		k.cfg.Log.Error("can't use the logins and rules in the log; the previous ones still apply", "err", err)
		return version
	}
	k.inLog = s.Version
	if err := k.saveLocked(); err != nil {
		k.cfg.Log.Debug("can't save the logins and rules; retrying", "err", err)
	}
	return version
}

// unreadable is Keeper.inLog if this master can't read the log's State. It then must not overwrite it.
const unreadable = directory.Permanent

func (k *Keeper) unseal(sealed []byte) (*directory.State, error) {
	text, err := k.cfg.SealKey.Open(sealName, sealed)
	if err != nil {
		return nil, err
	}
	return directory.Decode(text)
}

// adopt is like adoptLocked for a State that is still sealed.
func (k *Keeper) adopt(sealed []byte) error {
	s, err := k.unseal(sealed)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.adoptLocked(s, sealed)
}

// adoptLocked puts a stored State in force. It ignores an older one, because a replica sees those while
// it catches up.
func (k *Keeper) adoptLocked(s *directory.State, sealed []byte) error {
	if s.Version <= k.state().Version {
		return nil
	}
	v, err := s.View()
	if err != nil {
		return err
	}
	k.publish(v)
	close(k.latest.Swap(&snapshot{state: s, sealed: sealed, view: v.Encode(), replaced: make(chan struct{})}).replaced)
	k.unsaved = true
	k.setStored()
	return nil
}

// preview puts this master's own files in force, unless the cluster has stored a State.
func (k *Keeper) preview() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.state().Version != 0 {
		return
	}
	s := &directory.State{Accounts: map[string]directory.Account{}, FileRules: new(k.files.rules)}
	for name, l := range k.files.logins(func(c access.Credential) string { return password.Fast(c.Secret) }) {
		s.Accounts[name] = directory.Account{Login: &l, Imported: &l, Teams: s.FirstTeams(l.Level)}
	}
	v, _ := s.View() // the rules were valid when they were read
	k.publish(v)
	close(k.latest.Swap(&snapshot{state: s, replaced: make(chan struct{})}).replaced)
}

func (k *Keeper) save() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.saveLocked()
}

func (k *Keeper) saveLocked() error {
	if !k.unsaved {
		return nil
	}
	if err := atomicfile.Write(filepath.Join(k.cfg.Dir, stateFile), k.latest.Load().sealed, 0o600); err != nil {
		return fmt.Errorf("save a copy: %w", err)
	}
	k.unsaved = false
	return nil
}

// change applies a change on the leader, once the leader has imported its own files.
//
// Errors: those of c; errs.Unavailable.
func (k *Keeper) change(ctx context.Context, c directory.Change) error {
	if !await(ctx, k.stored) {
		return fmt.Errorf("the leader is still importing its files; try again: %w", errs.Unavailable)
	}
	return k.store(ctx, c)
}

// store applies a change, writes the result to the log, and puts it in force. It also writes an
// unchanged State if the log lacks it, as after `mezzo replog initialize`.
func (k *Keeper) store(ctx context.Context, c directory.Change) error {
	k.changeMu.Lock()
	defer k.changeMu.Unlock()
	if _, leads := k.log.Leader(); !leads {
		return fmt.Errorf("this master does not lead: %w", errs.Unavailable)
	}
	logVersion := k.Refresh()
	s, inLog := k.state(), k.versionInLog()
	switch {
	case inLog == unreadable:
		return fmt.Errorf("this master can't read the logins and rules in the log; its own log says why: %w", errs.Corrupt)
	case s.Version == 0:
		s = &directory.State{} // a preview has fast hashes, which must not be stored
	}
	next, err := s.Apply(time.Now(), c)
	if err != nil || next.Version == inLog {
		return err
	}
	if _, err := next.View(); err != nil {
		return err
	}
	sealed, err := k.cfg.SealKey.Seal(sealName, next.Encode())
	if err != nil {
		return err
	}
	if err := k.log.Store(ctx, logVersion, sealed); err != nil {
		return err
	}
	k.Refresh()
	return k.adopt(sealed) // in case the replica has not applied the entry yet
}

func (k *Keeper) versionInLog() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.inLog
}

// syncFiles merges this master's files into the State if they have changed. A follower sends them to
// the leader. Logins may begin once the files are merged, or it is certain that no State exists.
func (k *Keeper) syncFiles(ctx context.Context) error {
	s := k.state()
	if k.files.areIn(s) {
		k.setReady()
		if s.Version <= k.versionInLog() {
			return nil
		}
	}
	leader, leads := k.log.Leader()
	switch {
	case leads:
		if k.Refresh() == 0 && s.Version == 0 {
			k.setReady()
		}
		if err := k.importFiles(ctx, k.cfg.ID, k.files.report(), k.store); err != nil {
			return err
		}
	case leader == "" || k.files.areIn(s):
		return nil
	default:
		var answer filesAnswer
		err := post(ctx, k.client, leader, "/access/files", k.files.report(), &answer)
		if err == nil {
			err = k.adopt(answer.Sealed)
		}
		if err != nil {
			return err
		}
		k.logIgnored(k.cfg.ID, answer.Ignored)
	}
	k.setReady()
	return nil
}

// importFiles merges the files of a master with apply, which is k.store or k.change, and writes the audit lines.
func (k *Keeper) importFiles(
	ctx context.Context, master string, r *filesReport, apply func(context.Context, directory.Change) error,
) error {
	err := apply(ctx, directory.Import(master, r.Files, r.Rules, &r.notes))
	if err != nil {
		return err
	}
	for _, what := range r.notes.Changed {
		k.cfg.Audit.Info("changed", "caller", "the files of master "+master, "what", what)
	}
	k.logIgnored(master, r.notes.Ignored)
	return nil
}

func (k *Keeper) logIgnored(master string, notes []string) {
	for _, why := range notes {
		k.cfg.Log.Warn("a part of --credentials or --acls is ignored", "master", master, "why", why)
	}
}

// ForAgents returns the encoded View with its version, and a channel that is closed when there is a
// newer one. view is nil while the cluster has stored no State. The caller must not change it.
func (k *Keeper) ForAgents() (view []byte, version uint64, replaced <-chan struct{}) {
	s := k.latest.Load()
	return s.view, s.state.Version, s.replaced
}

// Generated implements guard.Cluster. In a stored State, only generated secrets have fast hashes.
func (k *Keeper) Generated(principal, secret string) (c access.Caller, right bool) {
	s := k.state()
	a := s.Accounts[principal]
	if s.Version == 0 || a.Login == nil || !password.MatchesFast(a.Login.Hash, secret) {
		return access.Caller{}, false
	}
	return access.Caller{Principal: principal, Level: a.Login.Level, Generation: a.Generation}, true
}

// Password implements guard.Cluster.
func (k *Keeper) Password(ctx context.Context, q password.Question) (c access.Caller, right bool, err error) {
	account := k.state().Accounts[q.Principal]
	var l directory.Login // an unknown principal has no hash, so no secret matches
	if account.Login != nil {
		l = *account.Login
	}
	right = password.MatchesFast(l.Hash, q.Secret)
	if !right {
		q.Stamp = l.Hash
		_, right, err = k.checker.Check(ctx, q, func() (struct{}, bool, error) {
			return struct{}{}, password.MatchesSlow(l.Hash, q.Secret), nil
		})
	}
	if !right {
		return access.Caller{}, false, err
	}
	return access.Caller{Principal: q.Principal, Level: l.Level, Generation: account.Generation}, true, nil
}
