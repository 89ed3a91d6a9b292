package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/task"
	"mezzo/internal/errs"
)

// exitTimeout is how long the containers of an agent that ends may take to end.
const exitTimeout = time.Minute

// loop receives events, steps the core with them, saves what the core wants saved, and then
// performs the core's effects. Its goroutine owns all state below: each part does one kind of
// work and changes its own fields only there.
type loop struct {
	*inbox
	cfg     Config       // the agent's configuration
	log     *slog.Logger // the agent's log
	home    *home        // the locked work_dir, and the agent's identity in it
	core    *core.Core   // makes all decisions
	journal *journal     // saves records, and delays the effects that rely on them

	master     *uplink     // messages to the master
	containers *containers // launches, watches and removes containers
	executors  *executors  // event streams of frameworks' own executors
	checks     *checks     // attempts of health checks and other checks
	usage      *usageMeter // what containers and the machine use, and what is offered again
	disk       *diskMeter  // what containers use of the disk
	sandboxes  *collector  // removal of old sandboxes
	records    *recorder   // records of ended tasks
	calls      *calls      // calls of the operator API that wait for the core's answer

	recovery recovery   // what an earlier process left
	exit     *core.Exit // why the agent ends; nil until the core asks for that
}

// run serves until ctx ends. If tasks are to end with the agent, it returns once they have.
func (l *loop) run(ctx context.Context) error {
	defer l.inbox.close()
	wake := time.NewTimer(0)
	defer wake.Stop()
	sample := time.NewTicker(l.cfg.UsageInterval)
	defer sample.Stop()
	measure := time.NewTicker(l.cfg.ContainerDiskWatchInterval)
	defer measure.Stop()
	collect := time.NewTicker(l.cfg.DiskWatchInterval)
	defer collect.Stop()
	var late <-chan time.Time
	stop := ctx.Done()
	l.resume()
	for l.settle(); l.exit == nil; l.settle() {
		jobs := l.jobs
		if l.journal.full() {
			jobs = nil
		}
		select {
		case job := <-jobs:
			job()
			l.drain()
		case <-l.journal.retry():
		case <-wake.C:
			l.step(core.Tick{})
		case <-sample.C:
			l.usage.sample()
		case <-measure.C:
			l.disk.measure(l.core.View())
		case <-collect.C:
			l.sandboxes.collect(l.core.View())
		case <-stop:
			if !l.cfg.DestroyOnExit {
				return nil
			}
			stop = nil
			late = time.After(exitTimeout)
			l.step(core.Stop{Why: "The agent shuts down"})
		case <-late:
			return fmt.Errorf("end containers: not done after %v: %w", exitTimeout, errs.Unavailable)
		}
		l.arm(wake)
	}
	return l.leave()
}

// leave tidies up the files of an agent that ended all its containers.
func (l *loop) leave() error {
	if l.exit.Removed {
		removed := fmt.Errorf("removed by the master: %s: %w", l.exit.Why, errs.Conflict)
		return errors.Join(removed, l.home.forget(), l.journal.forget(l.cfg.WorkDir))
	}
	if l.journal.newer || l.home.newer { // it only cleaned up
		l.log.Info("all tasks are ended; files of the newer release are renamed, and the next start registers a new agent")
		return errors.Join(l.home.forget(), l.journal.close(), putAside(journalPath(l.cfg.WorkDir), "newer"))
	}
	return nil
}

// settle saves what changed and performs the effects that were waiting for that, until nothing
// is left to do.
func (l *loop) settle() {
	for {
		l.records.await(l.journal.changes)
		effects := l.journal.commit()
		if len(effects) == 0 {
			return
		}
		for _, e := range effects {
			l.perform(e)
		}
	}
}

// arm sets t to the core's next wake.
func (l *loop) arm(t *time.Timer) {
	if at, ok := l.core.NextWake(); ok {
		t.Reset(time.Until(at))
		return
	}
	t.Stop()
}

// step gives the core an event. Its effects are performed by settle, once the step's changes are saved.
func (l *loop) step(ev core.Event) { l.take(l.core.Step(time.Now(), ev)) }

func (l *loop) take(effects []core.Effect) {
	for _, e := range effects {
		if l.journal.take(e) {
			l.perform(e)
		}
	}
}

func (l *loop) perform(e core.Effect) {
	switch e := e.(type) {
	case core.Send:
		l.master.send(e.Message)
	case core.Launch:
		l.containers.launch(e)
	case core.Adopt:
		l.containers.adopt(e)
	case core.Act:
		if e.Do == task.Destroy {
			l.executors.hangUp(e.Container)
		}
		l.containers.act(e)
	case core.Resize:
		l.containers.resize(e)
	case core.Signal:
		l.containers.signalFor(e, l.calls.answer)
	case core.Answer:
		l.calls.answer(e)
	case core.RemoveSandbox:
		l.sandboxes.remove(e)
	case core.ToExecutor:
		l.executors.send(e)
	case core.Probe:
		l.checks.attempt(e)
	case core.Volumes:
		l.sandboxes.volumes(e)
	case core.Ended:
		l.records.ended(e)
	case core.Exit:
		l.exit = &e
	case core.Trace:
		e.Log(l.ctx, l.log)
	}
}
