package repository

// This file decides when the masters take a backup. docs/design/masters.md#backups-by-default gives the reasons.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/mezzo/repository"
	"mezzo/internal/pause"
)

const (
	// patience is how long the agent with the newest backup may be away before another one gets a backup. A restart takes less.
	patience = time.Minute
	// A change brings an early backup once the previous backup is earlyGap old, and older by a second for each earlyBytesPerSecond of
	// its size. So a cluster that changes all the time writes no more than that rate on average.
	earlyGap            = 10 * time.Second
	earlyBytesPerSecond = 1 << 20
	// Run looks for changes after lookEvery, and lookPerAgent later for each agent, because each look visits all agents.
	lookEvery    = 5 * time.Second
	lookPerAgent = 5 * time.Millisecond
)

// isDefault reports whether no admin has chosen a schedule, or turned the backups off.
func (s *settings) isDefault() bool { return s.Schedule == api.Schedule{} }

// schedule returns the schedule that applies.
func (s *settings) schedule() api.Schedule {
	if s.isDefault() {
		return api.Schedule{EverySeconds: api.DefaultEverySeconds, Keep: api.DefaultKeep}
	}
	return api.Schedule{EverySeconds: s.Schedule.EverySeconds, Keep: cmp.Or(s.Schedule.Keep, api.DefaultKeep)}
}

func (s *settings) every() time.Duration {
	return time.Duration(s.schedule().EverySeconds) * time.Second
}

// obstacle is why the default schedule takes no backup, as a clause. A schedule that an admin has chosen has no obstacles.
type obstacle string

const (
	upgrading  obstacle = "some machines still run the previous release"
	oneMachine obstacle = "no second machine is connected"
	noAgents   obstacle = "no agent is connected"
)

// situation is what the schedule and the warnings need to know about the cluster's machines.
type situation struct {
	obstacle   obstacle // empty if there is none
	away       bool     // the newest good backup is on an agent that is not connected
	isLocal    bool     // Deps.IsLocal
	agents     int      // the number of connected agents
	candidates int      // the number of those that may get a backup
}

// survey returns the present situation.
func (s *Server) survey(all *settings) situation {
	agents, _ := s.deps.Masters.Agents() // after an error, all agents count as away
	x := situation{isLocal: s.deps.IsLocal, agents: len(agents), candidates: len(s.candidates(all, agents))}
	if good := all.good(); len(good) > 0 && good[0].Store.S3 == "" {
		x.away = !slices.ContainsFunc(agents, func(a Agent) bool { return isAt(a, good[0].Store) })
	}
	switch {
	case !all.isDefault():
	case !s.deps.Masters.IsCurrent():
		x.obstacle = upgrading
	case all.Current != "" || x.candidates > 0:
	case s.deps.Masters.Count() == 1:
		x.obstacle = oneMachine
	default:
		x.obstacle = noAgents
	}
	return x
}

// isExposed reports whether an agent would be lost together with all masters.
func (s *Server) isExposed(a Agent) bool { return a.BesideLeader && s.deps.Masters.Count() == 1 }

// candidates returns the agents that may get a backup. The default spends no space on a backup that would be lost with the masters.
func (s *Server) candidates(all *settings, agents []Agent) []Agent {
	if !all.isDefault() {
		return agents
	}
	return slices.DeleteFunc(slices.Clone(agents), s.isExposed)
}

// digest returns a text that changes when the newest backup would lack something that people have set up.
func (s *Server) digest(all *settings) string {
	sum := sha256.New()
	contents, names := s.deps.Masters.Essentials()
	for _, v := range contents {
		fmt.Fprintln(sum, v.Name(), v.Version())
	}
	for _, v := range names {
		fmt.Fprintln(sum, v.Name())
	}
	for _, k := range all.Keys {
		fmt.Fprintln(sum, k.Kept.IsZero())
	}
	fmt.Fprintln(sum, all.Buckets)
	return hex.EncodeToString(sum.Sum(nil)[:16])
}

// watch is what Run remembers between two looks.
type watch struct {
	situation
	failures int       // of backups, in a row
	missed   time.Time // since when the agent with the newest backup is away; zero if it is not
	changed  bool      // the newest good backup has another digest than the cluster
	shed     time.Time // when the agents were last asked whether their backups exceed the budget
}

// look brings w up to date.
func (s *Server) look(w *watch, all *settings, now time.Time) {
	x := s.survey(all)
	if x.candidates > w.candidates { // the new agent may have the space that the others lack
		w.failures = 0
	}
	w.situation = x
	if !x.away {
		w.missed = time.Time{}
	} else if w.missed.IsZero() {
		w.missed = now
	}
	if x.away && now.Sub(w.missed) < patience { // a restart of that agent, or an election, needs no attention
		x.obstacle = ""
	}
	s.seen.Store(&x)
	good := all.good()
	w.changed = all.every() > 0 && len(good) > 0 && good[0].Digest != s.digest(all)
}

// Run takes the scheduled backups, until the master's term ends with ctx.
func (s *Server) Run(ctx context.Context, _ *v1.MasterInfo) error {
	s.saveFirstKey(ctx)
	s.seal(ctx)
	if s.deps.Masters.Paused() { // the operator may still want an older backup. The end of the pause begins a new term.
		return nil
	}
	defer s.seen.Store(nil)
	for w := new(watch); ctx.Err() == nil; {
		version := s.deps.Ensemble.State().Get(s.deps.Variable).Version()
		all, err := s.read()
		if err != nil {
			s.deps.Log.Error("no snapshot or scheduled backup is possible", "err", err)
			return nil
		}
		s.look(w, all, time.Now())
		if wait := all.untilBackup(time.Now(), w); wait > 0 {
			if all.isDefault() && time.Since(w.shed) >= time.Minute { // an admin's --keep has no budget
				s.shed(ctx, all)
				w.shed = time.Now()
			}
			waiting, cancel := context.WithTimeout(ctx, min(wait, lookEvery+time.Duration(w.agents)*lookPerAgent))
			_, _ = s.deps.Ensemble.State().Next(waiting, s.deps.Variable, version)
			cancel()
			continue
		}
		if s.backUpAndRecord(ctx) {
			w.failures = 0
		} else {
			w.failures++
		}
		_ = pause.For(ctx, time.Second) // in case not even the failure was saved
	}
	return nil
}

// untilBackup returns how long the next backup has to wait.
func (s *settings) untilBackup(now time.Time, w *watch) time.Duration {
	good := s.good()
	switch {
	case s.every() == 0, w.obstacle != "":
		return api.MaxEvery
	case s.Error != "":
		return untilAfter(now, s.Failed, min(s.every(), 10*time.Second<<min(w.failures, 8)))
	case s.Due, len(good) == 0:
		return 0
	case good[0].Store.S3 != s.Current, good[0].Key != api.Fingerprint(s.Keys[0].Text):
		return 0
	}
	wait := s.untilRegular(now)
	if !w.missed.IsZero() { // Even a backup that is due waits, because a new leader has no agents at first.
		wait = untilAfter(now, w.missed, patience)
	}
	if w.changed && (w.candidates > 0 || s.Current != "") {
		wait = min(wait, untilAfter(now, good[0].Taken, earlyGap+time.Duration(good[0].Bytes/earlyBytesPerSecond)*time.Second))
	}
	return wait
}

// untilRegular returns how long it takes until the schedule asks for a backup. Early backups don't delay that, unless no other is left.
// There must be a good backup.
func (s *settings) untilRegular(now time.Time) time.Duration {
	good := s.good()
	return untilAfter(now, good[max(slices.IndexFunc(good, isRegular), 0)].Taken, s.every())
}

func isRegular(b backup) bool { return !b.Early }

// isEarly returns backup.Early for a backup that begins now.
func (s *settings) isEarly(now time.Time) bool {
	return slices.ContainsFunc(s.good(), isRegular) && s.untilRegular(now) > 0
}

// untilAfter returns how long it takes until d has passed since an event. An event far in the future comes from a wrong
// clock, so the result is 0.
func untilAfter(now, event time.Time, d time.Duration) time.Duration {
	if event.After(now.Add(d)) {
		return 0
	}
	return event.Add(d).Sub(now)
}
