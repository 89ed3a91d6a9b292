package ensemble

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/election"
	"mezzo/internal/cadence"
	"mezzo/master"
	"mezzo/replog"
	"mezzo/replog/state"
)

// Ensemble connects one master to the other masters of its cluster. The master uses it to run for
// leader and to find the current leader. All methods are safe for concurrent use.
type Ensemble struct {
	log       *replog.Log
	state     *state.State        // the variables stored in the log
	zk        *election.ZooKeeper // nil: the log alone decides which master leads
	logger    *slog.Logger
	zkLeader  atomic.Pointer[string]     // address of the leader according to ZooKeeper; never nil, "" if unknown
	variables atomic.Pointer[state.Term] // write access to the log's variables; nil unless this master is the leader
	masters   atomic.Pointer[[]string]   // the result of Masters; never nil
	ctx       context.Context            // the watchers'
	stop      context.CancelFunc         // stops the watchers
	watchers  sync.WaitGroup             // the goroutines that keep zkLeader and masters up to date
}

var _ master.Contender = (*Ensemble)(nil)

// New returns the ensemble of the masters that share the given log. Close closes the log too.
// zk is nil
// if the cluster has no ZooKeeper.
func New(log *replog.Log, zk *election.ZooKeeper, logger *slog.Logger) *Ensemble {
	ctx, stop := context.WithCancel(context.Background())
	e := &Ensemble{log: log, state: state.Open(log, state.Config{}), zk: zk, logger: logger, ctx: ctx, stop: stop}
	e.zkLeader.Store(new(string))
	e.masters.Store(&[]string{log.Addr()})
	e.watchers.Go(func() { e.watch(ctx) })
	e.watchers.Go(func() { e.watchMasters(ctx) })
	return e
}

// Close stops watching ZooKeeper and closes this master's replica of the log.
func (e *Ensemble) Close() error {
	e.stop()
	e.watchers.Wait()
	e.state.Close()
	return e.log.Close()
}

// Ping waits until the loop of this master's replica answers. It needs neither a leader nor a quorum.
func (e *Ensemble) Ping(ctx context.Context) error {
	_, err := e.log.Status(ctx)
	return err
}

// Addr returns the address of this master's replica.
func (e *Ensemble) Addr() string { return e.log.Addr() }

// State returns the variables in the log, as this master's replica knows them.
func (e *Ensemble) State() *state.State { return e.state }

// Term returns write access to the variables in the log, or nil if this master does not lead.
func (e *Ensemble) Term() *state.Term { return e.variables.Load() }

// watch keeps zkLeader up to date.
func (e *Ensemble) watch(ctx context.Context) {
	if e.zk == nil {
		return
	}
	detector := e.zk.Detector()
	for previous := ""; ctx.Err() == nil; {
		leader, err := detector.Watch(ctx, previous)
		if err != nil {
			leader = ""
		}
		e.zkLeader.Store(&leader)
		previous = leader
	}
}

// watchMasters keeps masters up to date.
func (e *Ensemble) watchMasters(ctx context.Context) {
	for cadence.Wait(ctx, time.Second) == nil {
		e.readMasters(ctx)
	}
}

// readMasters sets masters to the voters of the log.
func (e *Ensemble) readMasters(ctx context.Context) {
	s, err := e.log.Status(ctx)
	if err != nil {
		return
	}
	masters := []string{e.log.Addr()}
	for _, m := range s.GetMembers() {
		if m.GetVotes() && m.GetId() != s.GetMember() {
			masters = append(masters, m.GetAddr())
		}
	}
	e.masters.Store(&masters)
}

// Masters implements master.Contender.
func (e *Ensemble) Masters() []string { return *e.masters.Load() }

// Leader implements master.Contender. It returns the last known address of the leader, or "".
func (e *Ensemble) Leader() string {
	if e.zk != nil {
		return *e.zkLeader.Load()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	addr, err := e.log.Leader(ctx)
	if err != nil {
		return ""
	}
	return addr
}

// OtherLeader implements master.Contender. It waits for a leader that is known to be alive, and
// returns its address, or "" if this master leads.
func (e *Ensemble) OtherLeader(ctx context.Context) (addr string, err error) {
	if addr, err = e.log.ConfirmLeader(ctx); addr == e.log.Addr() {
		return "", err
	}
	return addr, err
}

// Alone implements master.Contender. It reports whether this is the only master and uses no ZooKeeper,
// so that it is elected immediately.
func (e *Ensemble) Alone() bool { return e.zk == nil && e.log.Voters() == 1 }

// Replicas implements master.Contender. It returns the number of voters, and whether this master's
// replica has joined an ensemble.
func (e *Ensemble) Replicas() (voters int, recovered bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	s, err := e.log.Status(ctx)
	if err != nil {
		return 0, false
	}
	for _, m := range s.GetMembers() {
		if m.GetVotes() {
			voters++
		}
	}
	return voters, s.GetEnsemble() != ""
}

const (
	// electTimeout is how long the winner of the ZooKeeper election may take to become the leader of
	// the log. After that it resigns, so that another master can try.
	//
	// Source: mesos, --registry_fetch_timeout.
	electTimeout = time.Minute
	// contendRetryDelay is the delay before Contend retries after a failed attempt.
	contendRetryDelay = time.Second
)

// Contend implements master.Contender. It blocks until this master is elected or ctx is done.
func (e *Ensemble) Contend(ctx context.Context, info *v1.MasterInfo) (master.Term, error) {
	for {
		t, err := e.contend(ctx, info)
		if err == nil {
			return t, nil
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		e.logger.Warn("this master was not elected; retrying", "err", err)
		select {
		case <-time.After(contendRetryDelay):
		case <-ctx.Done():
		}
	}
}

// contend makes one attempt to become the leader. It wins the ZooKeeper election, if configured,
// then the election of the log, and then obtains write access to the variables. If a step fails, it
// resigns from the elections that it has won.
func (e *Ensemble) contend(ctx context.Context, info *v1.MasterInfo) (_ *term, err error) {
	t := &term{state: e.state}
	defer func() {
		if err != nil {
			t.Resign()
		}
	}()
	electCtx := ctx
	if e.zk != nil {
		if t.zk, err = e.zk.Contend(ctx, info); err != nil {
			return nil, err
		}
		// Give up on the log's election if ZooKeeper's term ends, the timeout expires or ctx is
		// done.
		timed, cancel := context.WithTimeoutCause(t.zk.Context(), electTimeout,
			fmt.Errorf("ZooKeeper elected this master, but the log did not within %v: is a majority of the masters up?", electTimeout))
		defer cancel()
		unregisterCancel := context.AfterFunc(ctx, cancel)
		defer unregisterCancel()
		electCtx = timed
	}
	if t.log, err = e.log.Elect(electCtx); err != nil {
		return nil, err
	}
	if t.variables, err = e.state.Lead(electCtx, t.log); err != nil {
		return nil, err
	}
	e.readMasters(electCtx) // for the first agents
	e.variables.Store(t.variables)
	// The term outlives ctx. It ends when the master resigns, or no longer leads in ZooKeeper or in the log.
	base := context.WithoutCancel(ctx)
	if t.zk != nil {
		base = t.zk.Context()
	}
	t.ctx, t.cancel = context.WithCancelCause(base)
	go func() {
		select {
		case <-t.log.Done():
			t.cancel(replog.ErrDemoted)
		case <-t.ctx.Done():
		}
		e.variables.CompareAndSwap(t.variables, nil) // unless a newer term has replaced it
	}()
	return t, nil
}
