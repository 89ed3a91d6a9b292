package state

import (
	"encoding/json"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// Phase is the state of a rollout. Package rollout makes these transitions:
//
//	Waiting, Resuming ──▶ Progressing ──▶ Succeeded ◀──┐ the replicas recover
//	  │        │            ▲  │   └────▶ Failed, Paused
//	  ▼        ▼            │  ▼
//	DependencyFailed, ──────┘ RollingBack ──▶ RolledBack ◀──┐ the replicas recover
//	ResumeFailed                   └────────▶ RollbackFailed, RollbackPaused
//
// An update whose dependency fails goes straight to RollingBack.
type Phase uint8

// The values of Phase.
const (
	NoRollout        Phase = iota // the phase of a one-off job, which has no rollout
	Waiting                       // the service waits for its dependencies; the replicas keep the stable version
	Resuming                      // like Waiting, but the service was stopped, so no task starts
	DependencyFailed              // like Waiting, but the rollout has been reported to the user as failed
	ResumeFailed                  // like Resuming, but the rollout has been reported to the user as failed
	Progressing                   // the replicas are changing to the new version
	Succeeded
	Failed      // the rollout has failed, but the replicas continue to change to the new version
	Paused      // the rollout has failed, and no further replica changes
	RollingBack // the rollout has failed, and the replicas are returning to the stable version
	RolledBack
	RollbackFailed // like Failed, but it is the rollback that has failed
	RollbackPaused // like Paused, but it is the rollback that has failed
)

// phaseFlags is the stored form of a Phase. The table phases lists the only valid combinations.
type phaseFlags struct {
	outcome                         api.Outcome
	released, back, paused, resumes bool
}

var phases = [...]phaseFlags{
	Waiting:          {outcome: api.InProgress},
	Resuming:         {outcome: api.InProgress, resumes: true},
	DependencyFailed: {outcome: api.GaveUp},
	ResumeFailed:     {outcome: api.GaveUp, resumes: true},
	Progressing:      {outcome: api.InProgress, released: true},
	Succeeded:        {outcome: api.Succeeded, released: true},
	Failed:           {outcome: api.GaveUp, released: true},
	Paused:           {outcome: api.GaveUp, released: true, paused: true},
	RollingBack:      {outcome: api.InProgress, released: true, back: true},
	RolledBack:       {outcome: api.RolledBack, released: true, back: true},
	RollbackFailed:   {outcome: api.GaveUp, released: true, back: true},
	RollbackPaused:   {outcome: api.GaveUp, released: true, back: true, paused: true},
}

// Outcome returns the rollout's result as the API shows it. Several phases share one outcome.
func (p Phase) Outcome() api.Outcome { return phases[p].outcome }

// InProgress reports whether the rollout has no result yet.
func (p Phase) InProgress() bool { return p.Outcome() == api.InProgress }

// Released reports whether the rollout has finished waiting for the service's dependencies. It is unrelated to a
// project's releases.
func (p Phase) Released() bool { return phases[p].released }

// WentBack reports whether the rollout has failed and turned into a rollback to the stable version, whether or not
// that rollback has finished.
func (p Phase) WentBack() bool { return phases[p].back }

// IsPaused reports whether the rollout or its rollback has failed and gives no further slot its turn.
func (p Phase) IsPaused() bool { return phases[p].paused }

// Resumes reports whether the service was started after a stop, and still waits for its dependencies.
func (p Phase) Resumes() bool { return phases[p].resumes }

// Held reports whether slots keep their versions for now, because the rollout waits for dependencies or is paused.
// See Slot.MayChange.
func (p Phase) Held() bool { return !p.Released() || p.IsPaused() }

// Trigger is the kind of request that began a rollout.
type Trigger uint8

// The values of Trigger.
const (
	Deploy Trigger = iota // run a version
	Scale                 // only change the number of replicas
	Revert                // roll back to an earlier version
)

// Rollout is the latest attempt to bring a service's replicas to a version. Package rollout maintains it, and it is
// stored as a part of the ServiceRecord.
type Rollout struct {
	Phase
	Trigger Trigger // why the rollout began
	ID      uint64  // increases with each rollout, and again when a rollout turns into a rollback
	Version uint64  // the number of the version that the user asked for
	// Release is the release that the rollout deploys or returns to. It is 0 for other rollouts, such as a restart. It can differ
	// from the version's release, as when `mezzo up` starts a stopped service.
	Release    uint64
	Policy     spec.Update // the parallelism, delays and deadline that apply
	Message    string      // why the rollout failed
	Submission string      // the ID of the submission that began the rollout, if it had an ID

	Started, Failed, Ended time.Time // each is zero until that event has happened
	Progress               time.Time // the latest progress; Policy.Deadline counts from this time
	NextTurn               time.Time // when Policy.Delay allows the next slots to take their turn

	Replaces bool // the rollout replaces tasks of a version that has worked
	Cramped  bool // a slot found no capacity to start its new task beside the old one
}

// Updating reports whether the rollout is replacing tasks of a version that has worked.
func (r *Rollout) Updating() bool { return r.InProgress() && r.Replaces }

// Deadline returns the time at which the rollout fails unless it makes progress before.
func (r *Rollout) Deadline() time.Time { return r.Progress.Add(r.Policy.Deadline.D()) }

// RestartDeadline gives the rollout its full Policy.Deadline again, counted from now. It saves nothing, because a
// new leader extends every deadline anyway; see Store.Subscribe.
func (s *Service) RestartDeadline() { s.Rollout.Progress = s.Store.Now }

// ExtendDeadline makes sure that the rollout's deadline is at least d away, or a full Policy.Deadline if that is
// shorter. It never brings the deadline forward. Like RestartDeadline, it saves nothing.
func (s *Service) ExtendDeadline(d time.Duration) {
	r := &s.Rollout
	r.Progress = Latest(s.Store.Now.Add(min(d-r.Policy.Deadline.D(), 0)), r.Progress)
}

// storedRollout is the JSON form of a Rollout, in which the phase and the trigger are spelled out as flags.
type storedRollout struct {
	ID         uint64      `json:"id"`
	Version    uint64      `json:"version"`
	Release    uint64      `json:"release,omitempty"`
	Policy     spec.Update `json:"policy"`
	Outcome    api.Outcome `json:"outcome"`
	Message    string      `json:"message,omitempty"`
	Submission string      `json:"submission,omitempty"`
	Started    time.Time   `json:"started"`
	Progress   time.Time   `json:"progress"`
	NextTurn   time.Time   `json:"next_turn,omitzero"`
	Failed     time.Time   `json:"failed,omitzero"`
	Ended      time.Time   `json:"ended,omitzero"`
	Scales     bool        `json:"scales,omitempty"`
	Replaces   bool        `json:"replaces,omitempty"`
	Released   bool        `json:"released,omitempty"`
	Back       bool        `json:"back,omitempty"`
	Returns    bool        `json:"returns,omitempty"`
	Paused     bool        `json:"paused,omitempty"`
	Resumes    bool        `json:"resumes,omitempty"`
	Cramped    bool        `json:"cramped,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (r *Rollout) MarshalJSON() ([]byte, error) {
	return json.Marshal(&storedRollout{
		ID: r.ID, Version: r.Version, Release: r.Release, Policy: r.Policy, Message: r.Message, Submission: r.Submission,
		Started: r.Started, Progress: r.Progress, NextTurn: r.NextTurn, Failed: r.Failed, Ended: r.Ended,
		Outcome: r.Outcome(), Released: r.Released(), Back: r.WentBack(), Paused: r.IsPaused(), Resumes: r.Resumes(),
		Scales: r.Trigger == Scale, Returns: r.Trigger == Revert, Replaces: r.Replaces, Cramped: r.Cramped,
	})
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Rollout) UnmarshalJSON(data []byte) error {
	var s storedRollout
	if err := json.Unmarshal(data, &s); err != nil {
		return err
	}
	*r = Rollout{
		// Paused is the default for flags that match no phase: it replaces no task, and the team's records still
		// load.
		Phase: Paused,
		ID:    s.ID, Version: s.Version, Release: s.Release, Policy: s.Policy, Message: s.Message, Submission: s.Submission,
		Started: s.Started, Progress: s.Progress, NextTurn: s.NextTurn, Failed: s.Failed, Ended: s.Ended,
		Replaces: s.Replaces, Cramped: s.Cramped,
	}
	if i := slices.Index(phases[:], phaseFlags{s.Outcome, s.Released, s.Back, s.Paused, s.Resumes && !s.Released}); i >= 0 {
		r.Phase = Phase(i)
	}
	if s.Scales {
		r.Trigger = Scale
	} else if s.Returns {
		r.Trigger = Revert
	}
	return nil
}
