package transfer

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/readable"
)

const (
	// A move makes another live pass while the last one took longer than shortPass, and clearly less than the one before.
	shortPass = 2 * time.Second
	maxPasses = 6
	// stalePass is how long a move may wait after a live pass before it makes one more.
	stalePass = 15 * time.Second
	// waitLimit is how long a transfer waits in a phase in which it has no steps. It begins no earlier than World.AllowedUntil.
	waitLimit = time.Hour
	// resumeLimit is how long it waits for the services to be ready again.
	resumeLimit = 10 * time.Minute
	// A round that fails for a temporary reason is tried maxTries times. The pause doubles from firstRetry.
	maxTries   = 5
	firstRetry = 250 * time.Millisecond

	maxMessageBytes = 1000
)

// run advances one transfer.
type run struct {
	*Tracker
	t *Transfer
}

// advance does the next thing, and reports whether more may be due.
func (r run) advance() bool {
	t, s := r.t, &r.t.State
	if t.Phase == api.Resuming {
		r.resume()
		return false
	}
	if why := r.broken(); why != "" {
		r.abort(why)
		return false
	}
	switch {
	case len(s.Steps) > 0:
		return r.follow()
	case s.Round != "":
		return r.dueOrRequeue(s.NotBefore) && r.beginRound()
	case r.dueOrRequeue(s.Since.Add(waitLimit)) && r.dueOrRequeue(r.world.AllowedUntil(t).Add(waitLimit)):
		if t.Phase == api.Halting && r.halt() { // The last task has just ended, after a long grace period.
			return true
		}
		r.abort("it has given up after an hour: it " + t.Message)
		return false
	case t.Phase == api.Placing:
		return r.place()
	case t.Phase == api.Preparing:
		return r.prepare()
	}
	return r.halt()
}

// broken returns why the transfer must fail, or "".
func (r run) broken() string {
	t := r.t
	why := r.world.Check(t)
	_, source := r.world.Locate(t.From)
	_, target := r.world.Locate(t.To)
	switch {
	case t.irreversible():
		return ""
	case t.Kind == api.Recover && source == Connected:
		return t.From.Host + " is back, with newer data than the snapshots"
	case t.Kind == api.Move && source == Lost && t.Phase != api.Installing:
		return t.From.Host + " does not answer"
	case target == Lost && t.Phase != api.Placing:
		return t.To.Host + " does not answer"
	}
	return why
}

func (r run) enter(phase api.TransferPhase, next round) {
	t := r.t
	t.Phase, t.Message = phase, ""
	t.State.Since, t.State.Round, t.State.Tries, t.State.NotBefore = r.now, next, 0, time.Time{}
	r.save(t)
	r.world.Changed(t)
}

// say sets the message of the transfer. The message is saved only with the next other change.
func (r run) say(message string) { r.t.Message = readable.Cut(message, maxMessageBytes) }

func (r run) place() bool {
	t := r.t
	to, why := r.world.Prove(t)
	switch {
	case why != "":
		r.abort(why)
		return false
	case to.Agent == "":
		r.say("looks for capacity")
		return false
	}
	t.To = to
	if r.hasFinalizers(t) {
		r.say("waits until " + to.Host + " has cleaned up after an earlier transfer")
		return false
	}
	switch {
	case t.Kind == api.Move && r.world.Runs(t):
		r.enter(api.Copying, take)
	case t.Kind == api.Restore || t.Kind == api.Recover:
		r.enter(api.Copying, fetch)
	default:
		r.enter(api.Preparing, "")
	}
	return true
}

func (r run) prepare() bool {
	t, s := r.t, &r.t.State
	if !s.Exclusive { // Otherwise a series of jobs could keep it waiting for ever.
		s.Exclusive = true
		r.save(t)
	}
	why := r.world.Waits(t)
	for _, p := range []volumes.Place{t.To, t.From} {
		if _, presence := r.world.Locate(p); presence != Connected && (p == t.To || t.Kind == api.Move) {
			why = "waits for " + p.Host + ", which does not answer"
		}
	}
	if why != "" {
		r.say(why)
		return false
	}
	stale := !s.Passes.CaughtUp && r.now.Sub(s.Since) > stalePass
	if t.Kind == api.Move && stale && r.world.Runs(t) {
		s.Passes.CaughtUp = true
		r.enter(api.Copying, take)
		return true
	}
	to, why := r.world.Prove(t)
	switch {
	case why != "":
		r.abort(why)
		return false
	case to.Agent == "":
		r.say("looks for capacity")
		return false
	}
	t.Stopped, t.Stops = r.now, nil
	r.enter(api.Halting, "")
	return true
}

func (r run) halt() bool {
	t := r.t
	items, stops := len(t.Items), len(t.Stops)
	ended := r.world.Stop(t)
	if len(t.Items) != items || len(t.Stops) != stops {
		r.index(t)
		r.save(t)
	}
	switch {
	case !ended:
		r.say("waits until the tasks have ended")
	case t.Kind == api.Move:
		r.enter(api.Finishing, take)
	default:
		r.enter(api.Installing, install)
	}
	return ended
}

// scratch returns the repository through which a move sends a volume.
func scratch(t *Transfer, volume string) volumes.Repository {
	return volumes.Repository{Volume: volume, Store: volumes.Store{Agent: t.To.Agent, Host: t.To.Host, Port: t.To.Port, Scratch: true}}
}

// beginRound saves the steps of the next round.
func (r run) beginRound() bool {
	t, s := r.t, &r.t.State
	t.From, _ = r.world.Locate(t.From)
	t.To, _ = r.world.Locate(t.To)
	add := func(at volumes.Place, what volumes.Step) {
		s.Steps = append(s.Steps, &step{ID: r.world.NewID(), Agent: at, Step: what})
	}
	if s.Round == install && s.Generation == 0 {
		s.Generation = r.nextGeneration(r.world.Generation(t))
		for i, item := range t.Items {
			if item.Source != "" {
				t.Items[i].ID = r.world.NewDataID()
			}
		}
	}
	if s.Round == take {
		r.addTakes()
		s.Passes.Count++
		s.Passes.Began = r.now
	}
	for _, item := range t.Items {
		switch {
		case s.Round == take || item.Snapshot == "":
		case s.Round == fetch:
			from := volumes.Repository{Store: item.Store, Volume: cmp.Or(item.Source, item.Name)}
			if t.Kind == api.Move {
				from = scratch(t, item.Name)
			}
			add(t.To, volumes.Step{Fetch: &volumes.Fetch{From: from, Snapshot: item.Snapshot, Volume: item.Name}})
		default:
			in := &volumes.Install{Volume: item.Name, Snapshot: item.Snapshot, Generation: s.Generation, ID: item.ID, Alias: item.Alias}
			if t.Kind == api.Return {
				in.Snapshot, in.Aside = "", item.Snapshot
			}
			add(t.To, volumes.Step{Install: in})
		}
	}
	r.save(t)
	if len(s.Steps) == 0 {
		r.endRound(nil)
	}
	return true
}

// addTakes adds the steps of a pass: one for each doubtful volume, and one for all others.
func (r run) addTakes() {
	t, s := r.t, &r.t.State
	consistency := volumes.Live
	if t.Phase == api.Finishing {
		consistency = volumes.Stopped
	}
	var shared *volumes.Take
	for _, item := range t.Items {
		what := shared
		if what == nil || item.Doubtful {
			what = &volumes.Take{Consistency: consistency, Point: r.world.NewID()}
			s.Steps = append(s.Steps, &step{ID: r.world.NewID(), Agent: t.From, Step: volumes.Step{Take: what}, Doubtful: item.Doubtful})
		}
		if !item.Doubtful {
			shared = what
		}
		what.Volumes = append(what.Volumes, scratch(t, item.Name))
	}
}

func (s *step) absent() bool { return s.Doubtful && s.report.Failure == volumes.Missing }

// noteTakes records the snapshots of a pass, and reports whether there is one for each volume that exists.
func (r run) noteTakes(steps []*step) bool {
	t := r.t
	for _, s := range steps {
		for i, repository := range s.Step.Take.Volumes {
			var taken volumes.Snapshot
			if i < len(s.report.Snapshots) && !s.absent() {
				taken = s.report.Snapshots[i]
			}
			if taken.ID == "" && !s.absent() {
				return false
			}
			item := &t.Items[slices.Index(t.Names(), repository.Volume)]
			item.Snapshot, item.Bytes = taken.ID, taken.Bytes
			t.State.Passes.SentBytes += taken.SentBytes
		}
	}
	return true
}

// follow asks for the steps of the round, and ends it when all have reported.
func (r run) follow() bool {
	t, s := r.t, &r.t.State
	var failed, running *step
	for _, one := range s.Steps {
		if !one.asked {
			one.asked = true
			r.steps[one.ID] = one
			r.world.Begin(one.ID, one.Agent, one.Step)
		}
		if !one.report.Ended {
			running = cmp.Or(running, one)
		} else if one.report.Failure != "" && !one.absent() {
			failed = cmp.Or(failed, one)
		}
	}
	if running != nil && (failed == nil || s.Round == install) {
		doing := map[round]string{take: "sending", fetch: "writing", install: "installing"}[s.Round]
		r.say(running.Agent.Host + ": " + cmp.Or(running.report.Phase, doing))
		return false
	}
	steps := s.Steps
	r.dropSteps()
	r.save(t)
	if failed != nil {
		r.retry(failed)
	} else {
		r.endRound(steps)
	}
	return true
}

// dropSteps ends the round. It records what the ended steps have installed, and cancels the others.
func (r run) dropSteps() {
	r.noteInstalls(r.t.State.Steps)
	for _, s := range r.t.State.Steps {
		if !s.report.Ended {
			delete(r.steps, s.ID)
			r.world.Cancel(s.ID)
		}
	}
	r.t.State.Steps = nil
}

// noteInstalls records the copies that steps have installed, and those that they have set aside.
func (r run) noteInstalls(steps []*step) {
	for _, s := range steps {
		if what := s.Step.Install; what != nil && s.report.Ended && s.report.Failure == "" {
			r.t.Items[slices.Index(r.t.Names(), what.Volume)].Installed = true
			r.world.RetainCopy(what.Volume, r.oldCopy(r.t.ID, s.Agent, s.report.Aside), what.Aside)
		}
	}
}

// retry repeats a failed round, or gives up.
func (r run) retry(failed *step) {
	t, s, report := r.t, &r.t.State, failed.report
	why := failed.Agent.Host + ": " + cmp.Or(report.Error, string(report.Failure))
	unreadable := report.Failure == volumes.Damaged || report.Failure == volumes.Missing
	if what := failed.Step.Fetch; what != nil && t.Kind != api.Move && unreadable {
		r.world.Damaged(what.From.Volume, what.Snapshot, cmp.Or(report.Error, string(report.Failure)))
		why += "; run the command again to get an older snapshot"
	}
	s.Tries++
	if !t.mayRetry(report.Failure) {
		r.abort(why)
		return
	}
	s.NotBefore = r.now.Add(firstRetry << min(s.Tries-1, maxTries))
	r.say("tries again; " + why)
}

// mayRetry reports whether a round gets another try after a failure.
func (t *Transfer) mayRetry(failure volumes.Failure) bool {
	if failure == volumes.Unreachable { // A silent agent has had a minute already. Stopped services don't wait for another.
		return t.irreversible() || t.Phase == api.Copying && t.State.Tries < 3
	}
	return (t.irreversible() || failure == volumes.InUse) && t.State.Tries < maxTries
}

// endRound goes on after a round whose steps have succeeded.
func (r run) endRound(steps []*step) {
	t, s := r.t, &r.t.State
	switch {
	case s.Round == take:
		if !r.noteTakes(steps) {
			r.abort(t.From.Host + " has not reported a snapshot of each volume")
			return
		}
		s.Round = fetch
	case s.Round == install:
		r.commit()
	case t.Phase == api.Finishing:
		r.enter(api.Installing, install)
	case t.Kind == api.Move && s.Passes.pays(r.now) && r.world.Runs(t):
		s.Round = take
	default:
		r.enter(api.Preparing, "")
	}
}

// pays records the end of a live pass, and reports whether another one would shorten the last pass.
func (p *passes) pays(now time.Time) bool {
	before := p.Took
	p.Took = now.Sub(p.Began)
	allowed := !p.CaughtUp && p.Count < maxPasses
	shrinks := before == 0 || p.Took < before*3/4
	return allowed && shrinks && p.Took > shortPass
}

func (r run) commit() {
	t := r.t
	t.Committed = r.now
	r.world.Commit(t)
	for _, item := range t.Items {
		if t.From.Agent != "" && !t.InPlace() {
			retire := &volumes.Retire{Volume: item.Name, Generation: t.State.Generation}
			r.addFinalizer(t, item, &finalizer{Agent: t.From, Step: volumes.Step{Retire: retire}, Lost: t.Kind == api.Recover, Data: item.Time})
		}
		if t.Kind == api.Move {
			r.addFinalizer(t, item, &finalizer{Agent: t.To, Step: volumes.Step{Erase: &volumes.Erase{Repository: scratch(t, item.Name)}}})
		}
	}
	r.enter(api.Resuming, "")
}

func (r run) resume() {
	t := r.t
	why, failed := r.world.Resumed(t)
	switch {
	case why == "" || !t.Ready.IsZero():
		r.finish()
	case failed || r.dueOrRequeue(t.State.Since.Add(resumeLimit)):
		why = fmt.Sprintf("the data is on %s, but %s. The scheduler keeps trying; `mezzo logs` shows more", t.To.Host, why)
		if name := t.Items[0].title(); t.Kind == api.Move {
			why += fmt.Sprintf(". `mezzo volumes move %s %s` takes the data back", name, t.From.Host)
		} else if t.From.Agent != "" && t.Kind != api.Recover {
			why += fmt.Sprintf(". An admin can get the replaced data back with `mezzo volumes return %s`", name)
		}
		r.end(api.Aborted, why)
	default:
		r.say(why)
	}
}

// finish ends a transfer whose services are ready, once its result would survive the loss of the masters.
func (r run) finish() {
	t := r.t
	volume, failure := r.world.Unrecorded(t)
	switch {
	case volume == "":
		r.end(api.Done, "")
	case failure != "" || r.dueOrRequeue(cmp.Or(t.Ready, r.now).Add(resumeLimit)):
		r.end(api.Done, fmt.Sprintf("no snapshot of %s records this yet (%s); until one does, "+
			"other masters would restore the discarded data", volume, cmp.Or(failure, "it is in progress")))
	case t.Ready.IsZero():
		t.Ready = r.now
		r.say("the services are ready; a snapshot of " + volume + " records the change")
		r.save(t)
	}
}

// abort ends an open transfer, and leaves finalizers that clean up its target.
func (r run) abort(why string) {
	t := r.t
	later := r.now.Add(settleTime)
	for _, item := range t.Items {
		if t.Phase == api.Placing {
			break
		}
		if t.State.Generation != 0 && !t.InPlace() { // The target may have installed a copy, or may still do so.
			f := &finalizer{Agent: t.To, Step: volumes.Step{Retire: &volumes.Retire{Volume: item.Name, Generation: t.LastGeneration()}}}
			if f.Unused = t.Kind != api.Return; !f.Unused {
				f.Used = item.Snapshot
			}
			r.addFinalizer(t, item, f)
		}
		if t.Kind != api.Return {
			r.addFinalizer(t, item, &finalizer{Agent: t.To, Step: volumes.Step{Discard: &volumes.Discard{Volume: item.Name}}, notBefore: later})
		}
		if t.Kind == api.Move {
			erase := &volumes.Erase{Repository: scratch(t, item.Name)}
			r.addFinalizer(t, item, &finalizer{Agent: t.To, Step: volumes.Step{Erase: erase}, notBefore: later})
		}
	}
	r.end(api.Aborted, why)
}

// shorten returns the first entries of a list, to save memory: a team keeps thousands of ended transfers, and each can list
// all of the team's services.
func shorten(list []string) []string {
	const most = 20
	if len(list) <= most {
		return list
	}
	return append(slices.Clone(list[:most]), fmt.Sprintf("and %d more", len(list)-most))
}

func (r run) end(phase api.TransferPhase, message string) {
	t := r.t
	r.dropSteps()
	if len(t.Unfinished()) > 0 {
		message += "; it may have replaced only some of the volumes, so their services stay stopped; `mezzo services` shows what to do"
	}
	t.Phase, t.Ended, t.State.Round = phase, r.now, ""
	t.Services, t.Stops, t.Warnings = shorten(t.Services), shorten(t.Stops), shorten(t.Warnings)
	r.say(message)
	r.active = slices.DeleteFunc(r.active, func(other *Transfer) bool { return other == t })
	r.ended = append(r.ended, t)
	for _, item := range t.Items {
		delete(r.byVolume, item.Name)
	}
	r.save(t)
	r.world.Changed(t)
}
