package release

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/proposal"
	"mezzo/orchestrator/core/rollout"
	"mezzo/orchestrator/core/state"
)

// Return is the way back to earlier versions.
type Return struct {
	Project  string
	Release  uint64           // the number of the earlier release; 0 if it is unknown
	Versions []*Kept          // what services return to, sorted by service; a service that is missing comes back
	Removed  []*state.Service // the services that the earlier release lacks, sorted
	// Spared has the services that the earlier release lacks too, but that keep running because they may be setting up their data.
	Spared []*state.Service
	// Why is empty if a user has asked for the return. Otherwise it names the failure.
	Why string
	// Scales has the replicas that users had given to services before the failed releases reset them, by service.
	Scales map[string]int

	history *history // nil for the rollback of one service
	to      *record
}

// ConsentError is the reason why an automatic rollback does not take place: it would change which data a service gets.
type ConsentError struct {
	Questions []api.DataQuestion // at least one
}

func (e *ConsentError) Error() string {
	text := e.Questions[0].Text
	var others []string
	for _, q := range e.Questions {
		if q.Service != e.Questions[0].Service && !slices.Contains(others, q.Service) {
			others = append(others, q.Service)
		}
	}
	if len(others) > 0 {
		text += "; it also asks about " + list(others)
	}
	return "a rollback needs your consent (" + text + ")"
}

// flagsFor returns the flags with which `mezzo rollback` answers all questions. They keep data where that is possible.
func flagsFor(questions []api.DataQuestion) (all []string) {
	for _, q := range questions {
		switch {
		case q.Keep != "":
			all = append(all, api.KeepDataFlag)
		case q.Leave != "":
			all = append(all, api.LeaveDataFlag)
		default:
			all = append(all, api.ShareDataFlag)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// VersionOf returns one of r.Versions as a version of its service, which must exist by now.
func (r *Return) VersionOf(s *state.Service, k *Kept) *state.Version {
	if k.Version != nil {
		return k.Version
	}
	return r.history.unshelve(s, k)
}

// Finish makes the earlier release the current one, after the services have been changed. user is empty if Why is not.
func (r *Return) Finish(user string) {
	h := r.history
	if h == nil {
		return
	}
	if r.Why == "" {
		r.to.RolledBack, r.to.RolledBackBy = h.store.Now, user
		if left := h.current(); left.Outcome == api.InProgress {
			left.Outcome = api.Superseded
			h.save(left)
		}
		h.newest().Answered = h.newest().hasFailed()
		h.save(h.newest())
	}
	for i := range r.to.Members { // The release has succeeded, so it waits for no rollout.
		r.to.Members[i].Rollout = 0
	}
	h.save(r.to)
	h.store.SetRelease(h.project(), r.to.Number)
	for _, s := range h.project().Sorted() { // The releases that it has left no longer take their risks.
		h.noteRisks(s)
		if v := h.versionIn(r.to, s.Name); r.Why == "" && v != nil {
			h.noteChosen(s.Name, v.VersionRecord)
		}
	}
	h.trim()
}

// VersionIn returns the version that a service had in a release, or nil if the service no longer has it. If the release itself is
// no longer kept, the result is the version that it introduced.
func (k *Keeper) VersionIn(number uint64, s *state.Service) *state.Version {
	if h := k.projects[s.Project]; h != nil && h.find(number) != nil {
		return cmp.Or(h.versionIn(h.find(number), s.Name), &Kept{}).Version
	}
	if i := slices.IndexFunc(s.Versions, func(v *state.Version) bool { return v.Release() == number }); i >= 0 {
		return s.Versions[i]
	}
	return nil
}

// ProposeChoice adds a step to a user's rollback of one service, which marks the releases whose change of that service it undoes.
func (k *Keeper) ProposeChoice(p *proposal.Proposal, v *state.Version) {
	if s := v.Service(); k.projects[s.Project] != nil {
		p.Do(func() { k.projects[s.Project].noteChosen(s.Name, &v.VersionRecord) })
	}
}

// noteChosen sets change.Undone in the current release and its bases, after a user has chosen a version of a service. It stops at
// the release that has brought that version, or an earlier one.
func (h *history) noteChosen(service string, chosen *state.VersionRecord) {
	for _, r := range h.line() {
		c, v := r.change(service), h.versionIn(r, service)
		if c == nil || v == nil {
			continue
		}
		isLater := v.Revision > chosen.Revision && !v.equals(chosen)
		if c.Undone != isLater {
			c.Undone = isLater
			h.save(r)
		}
		if !isLater {
			return
		}
	}
}

// ProposeReturn returns the way to the release with a number, or to the previous one if that is 0. It returns nil after it has
// refused the request.
func (k *Keeper) ProposeReturn(p *proposal.Proposal, number uint64) *Return {
	h, list := k.projects[p.Plan.Project], "`mezzo releases "+p.Plan.Project+"` lists the releases"
	var to *record
	if h != nil && number == 0 {
		to = h.previous()
	} else if h != nil {
		to = h.find(number)
	}
	switch {
	case number == 0 && h != nil && h.hasGoneBack(): // The user wants what has happened already.
		if to != nil {
			list = fmt.Sprintf("to go further back, add `--release %d`", to.Number)
		}
		p.Refuse(errs.Conflict, "", "nothing has changed, because release %d has failed and was rolled back automatically: %s; %s",
			h.newest().Number, h.describeReturn(), list)
	case to == nil && number == 0:
		p.Refuse(errs.Conflict, "", "there is no earlier release that has worked; %s", list)
	case to == nil:
		p.Refuse(errs.NotFound, "", "release %d is not kept; %s", number, list)
	case to.hasFailed():
		p.Refuse(errs.Conflict, "", "release %d has failed; to try it again, run `mezzo up` with its files", number)
	case to.Outcome != api.Succeeded:
		p.Refuse(errs.Conflict, "", "release %d has not been seen to work; to deploy it, run `mezzo up` with its files", number)
	}
	if p.Refused() {
		return nil
	}
	way := &Return{Project: h.name, Release: to.Number, history: h, to: to}
	for _, m := range to.Members {
		switch v, s := h.version(m.Service, m.versionID), h.store.Service(h.name, m.Service); {
		case v == nil:
			p.Refuse(errs.NotFound, m.Service, "its configuration in release %d is not kept; run `mezzo up` with that release's files", to.Number)
		case s.Exists() && v.matches(s.Current):
			p.Add(api.Change{Service: s.Name, Action: api.Unchanged, Version: s.CurrentNumber}, nil)
		default:
			way.Versions = append(way.Versions, v)
		}
	}
	for _, s := range h.project().Sorted() {
		if !s.Removed && to.member(s.Name) == nil {
			way.Removed = append(way.Removed, s)
		}
	}
	if shown := h.show(to); shown.Undone {
		p.Warn("release %d was undone by an earlier rollback", to.Number)
	} else if len(shown.UndoneServices) > 0 {
		p.Warn("an earlier rollback has undone the change of release %d to %s", to.Number, strings.Join(shown.UndoneServices, ", "))
	}
	h.warnOfData(p, to)
	p.Plan.Release, p.Plan.Replaces = to.Number, new(h.show(h.current()))
	return way
}

// hasGoneBack reports whether the newest release has gone back by itself to one that works, and no user has chosen a release since.
func (h *history) hasGoneBack() bool {
	return h.newest().Outcome == api.RolledBack && !h.newest().Answered && !h.current().hasFailed()
}

// warnOfData names what has changed data since a release.
func (h *history) warnOfData(p *proposal.Proposal, since *record) {
	const most = 5
	var found []string
	for _, r := range h.releases {
		for i := range r.Changes {
			c := &r.Changes[i]
			if r.Number <= since.Number || !c.Started || len(found) == most {
				continue
			}
			if text := c.Risk.describe(c.Service); !slices.Contains(found, text) {
				found = append(found, text)
			}
		}
	}
	for _, text := range found {
		p.Warn("since release %d, %s; a rollback leaves data as it is", since.Number, text)
	}
	if slices.ContainsFunc(h.releases, func(r *record) bool { return r.Number > since.Number && r.Policies }) {
		p.Warn("since release %d, the policies for snapshots have changed; a rollback leaves them, and `mezzo up` sets them", since.Number)
	}
}

// changesOf returns the oldest change of each service in some releases, which come newest first.
func changesOf(releases []*record) map[string]*change {
	all := map[string]*change{}
	for _, r := range releases {
		for i := range r.Changes {
			all[r.Changes[i].Service] = &r.Changes[i]
		}
	}
	return all
}

// ScaleBefore implements state.Releases.
func (k *Keeper) ScaleBefore(s *state.Service) int {
	if !k.Covers(s) {
		return 0
	}
	h := k.projects[s.Project]
	undone, _ := h.span(s.Name)
	return scalesBefore(undone)[s.Name]
}

// scalesBefore returns Return.Scales for some releases.
func scalesBefore(releases []*record) map[string]int {
	all := map[string]int{}
	for _, r := range releases {
		for _, c := range r.Changes {
			if c.Scaled != nil {
				all[c.Service] = *c.Scaled
			}
		}
	}
	return all
}

// undo returns the way that takes back the changes of some releases. Unlike a user's rollback, it keeps what users have done to
// single services before or since.
//
// Errors: why a person must decide.
func (h *history) undo(undone []*record, base *record, why string) (*Return, error) {
	way := &Return{Project: h.name, Release: base.Number, Why: why, history: h, to: base, Scales: scalesBefore(undone)}
	changes, current, wentBack := changesOf(undone), h.current(), false
	var settingUp error
	for _, name := range sorted.Keys(changes) {
		c, s := changes[name], h.store.Service(h.name, name)
		before := h.version(name, c.Before)
		switch {
		case s.Exists() && (s.RecordsUnreliable() || rollout.NeedsSubmission(s)):
			return nil, errors.New("the masters were restored from a backup")
		case !s.Exists() && (c.Added || current.member(name) != nil): // It is gone already, or a user has taken it down.
		case s.Exists() && h.wasReverted(current, s):
		case s.Exists() && before.matches(s.Current):
			wentBack = wentBack || s.Rollout.WentBack()
		case s.Exists() && s.Current.Spec.Job == nil && s.MayBeSettingUp():
			settingUp = fmt.Errorf("%s may still be setting up its data", name)
			if !c.Empty { // Otherwise it keeps running beside the earlier release.
				return nil, settingUp
			}
			way.Spared = append(way.Spared, s)
		case c.Added:
			way.Removed = append(way.Removed, s)
		case before == nil:
			return nil, fmt.Errorf("%s has no earlier release that has worked", name)
		case s.Exists() && h.whyPulled(s, before) != "":
			return nil, errors.New(h.whyPulled(s, before))
		default:
			way.Versions = append(way.Versions, before)
		}
	}
	if len(way.Versions)+len(way.Removed) == 0 && !wentBack {
		return nil, cmp.Or(settingUp, fmt.Errorf("release %d has the same configuration", base.Number))
	}
	return way, nil
}

// InUse returns the versions that can come back without a request, because the current release of their project can still fail.
func (k *Keeper) InUse() (all []state.Granted) {
	for _, name := range sorted.Keys(k.projects) {
		h := k.projects[name]
		var undone []*record
		for _, m := range h.current().Members {
			s := h.store.Service(name, m.Service)
			if m.Rollout == 0 || !s.Exists() || h.current().hasFailed() {
				continue
			}
			if s.Rollout.ID == m.Rollout && s.Rollout.InProgress() {
				if span, _ := h.span(m.Service); len(span) > len(undone) {
					undone = span
				}
			}
		}
		changes := changesOf(undone)
		for _, service := range sorted.Keys(changes) {
			if v := h.version(service, changes[service].Before); v != nil {
				all = append(all, state.Granted{Project: name, Spec: v.Spec, Grant: v.Grant()})
			}
		}
	}
	return all
}
