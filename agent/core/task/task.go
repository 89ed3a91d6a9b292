package task

import (
	"fmt"
	"time"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

// State is a stage in a task's life, and a row of the transition table in table.go.
type State int

// States of a task. Queued and Delivered apply only to tasks that a custom executor runs. The numbers
// are saved in checkpoints and must not change.
const (
	Staging   State = iota // just arrived
	Starting               // its container is being launched
	Aborting               // killed while its container was being launched
	Running                // its container is running
	Killing                // signalled, but it has not exited yet
	Queued                 // waiting for its executor to subscribe
	Delivered              // sent to its executor
	Done                   // in a terminal state
	numStates
)

var stateNames = [numStates]string{"staging", "starting", "aborting", "running", "killing", "queued", "delivered", "done"}

// String returns the name of s, for use in messages.
func (s State) String() string {
	if s < 0 || s >= numStates {
		return fmt.Sprintf("state %d", int(s))
	}
	return stateNames[s]
}

// DefaultGrace is the grace period of a task that has none of its own (mesos docs, KillPolicy).
const DefaultGrace = 3 * time.Second

// killRetry is how long to wait for the exit after a SIGKILL before it is sent again: containerd may
// have ended before it delivered the signal.
const killRetry = 10 * time.Second

// Config holds the settings of a task, which are fixed when it arrives.
type Config struct {
	Description   string        // describes the task in messages: `command "sleep 1" in image "busybox"`
	Grace         time.Duration // time from SIGTERM to SIGKILL
	MaxCompletion time.Duration // a task that runs longer is killed; 0 if it may run forever
	GraceAtLimit  bool          // that kill has the grace period; otherwise it is only a SIGKILL, as in Mesos
	MemLimitBytes int64         // memory limit, quoted in the update of a task that exceeded it
	DiskBytes     int64         // disk limit, quoted in the update of a task that exceeded it
	SendKilling   bool          // the framework understands TASK_KILLING
	PullOnly      bool          // the task has succeeded if its launch gets as far as looking for the command
	// PreemptedState is the state of a borrower that ends because others need its memory or its CPUs; 0 for any other task.
	PreemptedState v1.TaskState
}

// Task is the state machine of one task. Create one with New. It is not safe for concurrent use.
type Task struct {
	cfg      Config
	state    State
	end      End           // the terminal status to report; set by a kill
	grace    time.Duration // grace period; set by a kill
	deadline time.Time     // the end of MaxCompletion while Running, else when to send SIGKILL; zero for never
	exited   bool          // see NoteExit
}

// New creates a task in state Staging.
func New(cfg Config) *Task { return &Task{cfg: cfg} }

// Saved is the part of a Task that changes and must outlive the process.
type Saved struct {
	State    State
	End      End
	Grace    time.Duration
	Deadline time.Time
}

// Save returns the state that Restore needs after an agent restart.
func (t *Task) Save() Saved { return Saved{t.state, t.end, t.grace, t.deadline} }

// Restore rebuilds a Task from the result of Save.
//
// Errors: errs.Corrupt if s.State is out of range.
func Restore(cfg Config, s Saved) (*Task, error) {
	if s.State < Staging || s.State >= numStates {
		return nil, fmt.Errorf("restore task: %s: %w", s.State, errs.Corrupt)
	}
	return &Task{cfg: cfg, state: s.State, end: s.End, grace: s.Grace, deadline: s.Deadline}, nil
}

// SetMemLimit replaces Config.MemLimitBytes after a resize.
func (t *Task) SetMemLimit(bytes int64) { t.cfg.MemLimitBytes = bytes }

// NoteExit records that the task's process has ended, because Exited may follow much later. If it has ended by itself, neither
// its time limit nor a kill changes the result any more.
func (t *Task) NoteExit() {
	if t.state == Running {
		t.deadline, t.exited = time.Time{}, true
	}
}

// IsEnding reports whether the task will be Done without a further kill, but is not yet.
func (t *Task) IsEnding() bool {
	return t.state == Killing || t.state == Aborting || t.state == Running && t.exited
}

// State returns the task's state.
func (t *Task) State() State { return t.state }

// Step applies an event and returns the effects that the caller must perform.
//
// Errors: errs.Conflict if the table does not list the event for this state; nothing changes.
func (t *Task) Step(now time.Time, ev Event) ([]Effect, error) {
	next, ok := t.transition(ev)
	if !ok {
		return nil, fmt.Errorf("event %q in state %q: %w", ev.Kind(), t.state, errs.Conflict)
	}
	effects := next.do(t, now, ev)
	t.state = next.to
	return effects, nil
}

// Due returns an event if the task's deadline has passed: Expired if the task has run for
// MaxCompletion, or GraceOver if it is time to send or resend SIGKILL. The caller must then pass
// that event to Step.
func (t *Task) Due(now time.Time) (Event, bool) {
	if t.deadline.IsZero() || now.Before(t.deadline) {
		return nil, false
	}
	if t.state == Running {
		return Expired{}, true
	}
	return GraceOver{}, true
}

// NextWake returns when Due will return an event; false if never.
func (t *Task) NextWake() (time.Time, bool) { return t.deadline, !t.deadline.IsZero() }
