package state

import (
	"encoding/json"
	"slices"
	"time"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// Phase says how far a rollout is. Package rollout moves it along these arrows:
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
	NoRollout        Phase = iota // of a one-off job
	Waiting                       // for its dependencies; the replicas keep the stable version
	Resuming                      // like Waiting, but the service was stopped, so no task starts
	DependencyFailed              // like Waiting, but the user has been told that it has failed
	ResumeFailed                  // likewise for Resuming
	Progressing                   // the replicas change to the new version
	Succeeded
	Failed      // the replicas still change to the new version
	Paused      // it has failed, and gives no more turns
	RollingBack // it has failed, and the replicas return to the stable version
	RolledBack
	RollbackFailed // like Failed, for the return
	RollbackPaused // like Paused, for the return
)

// phaseFlags is a Phase as it is stored.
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

// Outcome returns what users see of the phase.
func (p Phase) Outcome() api.Outcome { return phases[p].outcome }

// InProgress reports whether the rollout has no result yet.
func (p Phase) InProgress() bool { return p.Outcome() == api.InProgress }

// Released reports whether the wait for the dependencies is over.
func (p Phase) Released() bool { return phases[p].released }

// WentBack reports whether the rollout has failed, and has turned into a return to the stable version.
func (p Phase) WentBack() bool { return phases[p].back }

// IsPaused reports whether the rollout has failed, and gives no more turns.
func (p Phase) IsPaused() bool { return phases[p].paused }

// Resumes reports whether a service that was stopped waits for its dependencies.
func (p Phase) Resumes() bool { return phases[p].resumes }

// Held reports whether slots keep their versions.
func (p Phase) Held() bool { return !p.Released() || p.IsPaused() }

// Trigger says what a user has asked of a rollout.
type Trigger uint8

// The values of Trigger.
const (
	Deploy Trigger = iota // to run a version
	Scale                 // only to change the number of replicas
	Revert                // to return to an earlier version
)

// Rollout is the latest attempt to bring a service to a version.
type Rollout struct {
	Phase
	Trigger    Trigger // why it began
	ID         uint64  // new for each rollout, and again when it turns into a rollback
	Version    uint64  // that the user asked for
	Policy     spec.Update
	Message    string // why it failed
	Submission string // the ID of the submission that began it, if that had one

	Started, Failed, Ended time.Time // zero until that has happened
	Progress               time.Time // Policy.Deadline counts from here
	NextTurn               time.Time // when Policy.Delay lets the next slots begin

	Replaces bool // it replaces tasks of a version that has worked
	Cramped  bool // a slot has found no room to start first
}

// Updating reports whether the rollout is replacing tasks of a version that has worked.
func (r *Rollout) Updating() bool { return r.InProgress() && r.Replaces }

// Deadline returns when the rollout fails unless it makes progress.
func (r *Rollout) Deadline() time.Time { return r.Progress.Add(r.Policy.Deadline.D()) }

// RestartDeadline lets the deadline of the rollout count from now. It costs no write: a new leader extends all deadlines.
func (s *Service) RestartDeadline() { s.Rollout.Progress = s.Store.Now }

// ExtendDeadline is like RestartDeadline, but only makes sure that the deadline is at least d away.
func (s *Service) ExtendDeadline(d time.Duration) {
	r := &s.Rollout
	r.Progress = Latest(s.Store.Now.Add(min(d-r.Policy.Deadline.D(), 0)), r.Progress)
}

// storedRollout is the JSON of a Rollout.
type storedRollout struct {
	ID         uint64      `json:"id"`
	Version    uint64      `json:"version"`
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
		ID: r.ID, Version: r.Version, Policy: r.Policy, Message: r.Message, Submission: r.Submission,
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
		Phase: Paused, // Flags that name no phase must neither change a task, nor keep the team from loading.
		ID:    s.ID, Version: s.Version, Policy: s.Policy, Message: s.Message, Submission: s.Submission,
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
