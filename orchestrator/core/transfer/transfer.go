package transfer

import (
	"cmp"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
)

// Presence is whether an agent can be reached.
type Presence int

// The degrees of presence.
const (
	Connected Presence = iota
	Silent             // it may be back soon, as after an election
	Lost
)

// Urgency decides which of the waiting transfers copies first. Higher values go first.
type Urgency int

// The degrees of urgency.
const (
	Unused Urgency = iota // the scheduler moves volumes that no service needs now
	Wanted                // tasks run with the volumes, or a user has asked for the transfer
	Outage                // a service is down until the transfer ends
)

// Item is one volume of a Transfer. If it has no Snapshot at the commit, the volume starts empty.
type Item struct {
	api.TransferVolume
	Store volumes.Store `json:"store,omitzero"` // has the snapshot
	// ID is the volumes.Identity.ID of the new copy. If it is empty, the agent reports it later.
	ID string `json:"data_id,omitempty"`
	// Alias is stored with the new copy.
	Alias volumes.Alias `json:"alias,omitzero"`
	// CurrentName is the name by which users knew the volume when the transfer was planned. It is empty if that is Name.
	CurrentName string `json:"current_name,omitempty"`
	// Mark is the state.Mark of the new data. A move has none.
	Mark int64 `json:"mark,omitempty"`
	// Doubtful is set in a move if no task was seen running with the volume, so that its agent may never have created it.
	Doubtful bool `json:"doubtful,omitempty"`
	// Installed is set once the target has reported that the new copy is the volume.
	Installed bool `json:"installed,omitempty"`
}

// title returns the name of the volume for messages.
func (i *Item) title() string { return cmp.Or(i.CurrentName, i.Name) }

// Transfer is the state of one transfer. It is stored as JSON.
type Transfer struct {
	ID      string           `json:"id"`
	Request string           `json:"request,omitempty"` // api.TransferRequest.ID
	Kind    api.TransferKind `json:"kind"`              // never changes
	User    string           `json:"user,omitempty"`    // empty if the scheduler has started it
	Items   []Item           `json:"items"`             // in a move, they have the snapshots of the latest pass
	From    volumes.Place    `json:"from,omitzero"`     // empty if the volumes have no data yet
	To      volumes.Place    `json:"to,omitzero"`       // only a guess until the phase Placing is over, unless Fixed is set
	Fixed   bool             `json:"fixed,omitempty"`   // no other target will do

	Rebalance bool `json:"rebalance,omitempty"` // it is a move that separates replicas with data

	Services []string `json:"services,omitempty"` // as in api.Transfer
	Stops    []string `json:"stops,omitempty"`    // as in api.Transfer
	Warnings []string `json:"warnings,omitempty"` // as in api.Transfer

	Phase   api.TransferPhase `json:"phase"`             // never returns from Halting or a later phase
	Message string            `json:"message,omitempty"` // what it waits for, or why it has failed
	State   state             `json:"state,omitzero"`    // private to this package

	Started   time.Time `json:"started,omitzero"`   // zero in a plan
	Stopped   time.Time `json:"stopped,omitzero"`   // when it began to stop tasks
	Committed time.Time `json:"committed,omitzero"` // when the volumes changed
	Ready     time.Time `json:"ready,omitzero"`     // when its services were ready again, if it has had to wait after that
	Ended     time.Time `json:"ended,omitzero"`     // zero while it is active
}

// state has what a Transfer needs to find its next step.
type state struct {
	Since time.Time `json:"since"`           // when the phase began
	Round round     `json:"round,omitempty"` // the steps that run, or that begin at NotBefore
	Steps []*step   `json:"steps,omitempty"`
	// Tries counts the rounds that have failed in this phase.
	Tries     int       `json:"tries,omitempty"`
	NotBefore time.Time `json:"not_before,omitzero"`

	Passes    passes `json:"passes,omitzero"`
	Exclusive bool   `json:"exclusive,omitempty"` // no job may start with the volumes
	// Generation is that of the new copies. It is 0 until the first Install is saved.
	Generation int64 `json:"generation,omitempty"`
}

// passes describes the passes of a move.
type passes struct {
	Count     int           `json:"count,omitempty"`
	Began     time.Time     `json:"began,omitzero"`
	Took      time.Duration `json:"took,omitempty"`      // the latest complete one
	CaughtUp  bool          `json:"caught_up,omitempty"` // an extra pass has followed a long wait
	SentBytes int64         `json:"sent_bytes,omitempty"`
}

// round is a kind of steps that run side by side.
type round string

const (
	take    round = "take"
	fetch   round = "fetch"
	install round = "install"
)

// step is one step of a round. Its report is not stored, because a new leader asks again.
type step struct {
	ID    string        `json:"id"`
	Agent volumes.Place `json:"agent"`
	Step  volumes.Step  `json:"step"`
	// Doubtful is set if the step is the Take of a doubtful Item. The step then succeeds even if the volume is missing.
	Doubtful bool `json:"doubtful,omitempty"`

	asked  bool
	report volumes.Report
}

// Names returns the names of the volumes that t writes.
func (t *Transfer) Names() (names []string) {
	for _, item := range t.Items {
		names = append(names, item.Name)
	}
	return names
}

// LastGeneration returns the highest generation that t or its finalizers use, or 0.
func (t *Transfer) LastGeneration() int64 {
	if t.State.Generation == 0 {
		return 0
	}
	return t.State.Generation + 1
}

// Data returns the identity that an item has after the commit.
func (t *Transfer) Data(item Item) volumes.Identity {
	if item.Snapshot == "" {
		return volumes.Identity{}
	}
	return volumes.Identity{ID: item.ID, Generation: t.State.Generation}
}

// InPlace reports whether the volumes stay on their agent.
func (t *Transfer) InPlace() bool { return t.From.Is(t.To) }

// Unfinished returns the volumes that may still have their old data, if t has begun to replace several volumes in place
// and has not committed. No task may get them beside the others.
func (t *Transfer) Unfinished() []Item {
	if !t.irreversible() || !t.Committed.IsZero() || len(t.Items) < 2 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(t.Items), func(item Item) bool { return item.Installed })
}

// irreversible reports whether the agent may have replaced the data already, so that the transfer can only go on.
func (t *Transfer) irreversible() bool { return t.InPlace() && t.State.Generation != 0 }

// Open reports whether t is active, and has not changed its volumes yet.
func (t *Transfer) Open() bool { return t.Phase.Active() && t.Committed.IsZero() }

// AutomaticMove reports whether the transfer is a move that a drain or a maintenance has caused, and no user.
func (t *Transfer) AutomaticMove() bool { return t.Kind == api.Move && t.User == "" }

// ChosenByScheduler reports whether the transfer is a move for a drain, a maintenance or a rebalance.
func (t *Transfer) ChosenByScheduler() bool { return t.AutomaticMove() || t.Rebalance }

// Halts reports whether no task may start with the volumes now.
func (t *Transfer) Halts() bool {
	unusable := t.Kind == api.Recover || t.From.Agent == "" // a task would write to data that is about to be replaced
	return t.Open() && (unusable || t.Switches())
}

// Switches reports whether t is in the phases between the stop of its services and their start with the new copy.
func (t *Transfer) Switches() bool {
	return t.Phase == api.Halting || t.Phase == api.Finishing || t.Phase == api.Installing
}

// Show returns what users see of t, without its team.
func (t *Transfer) Show() api.Transfer {
	out := api.Transfer{
		ID: t.ID, Kind: t.Kind, User: t.User, Phase: t.Phase, Message: t.Message,
		Services: slices.Clone(t.Services), Stops: slices.Clone(t.Stops), Warnings: slices.Clone(t.Warnings),
		FromID: t.From.Agent, From: t.From.Host, ToID: t.To.Agent, To: t.To.Host,
		Pass: t.State.Passes.Count, SentBytes: t.State.Passes.SentBytes, Started: t.Started, Committed: t.Committed, Ended: t.Ended,
	}
	for _, item := range t.Items {
		if t.Kind == api.Move {
			item.Snapshot, item.Time = "", time.Time{}
		}
		out.Volumes = append(out.Volumes, item.TransferVolume)
	}
	for _, s := range t.State.Steps {
		out.DoneBytes += s.report.DoneBytes
		out.TotalBytes += s.report.TotalBytes
	}
	if t.Phase == api.Done && len(t.Stops) > 0 && !t.Stopped.IsZero() {
		out.DowntimeSeconds = cmp.Or(t.Ready, t.Ended).Sub(t.Stopped).Seconds()
	}
	return out
}

// ShowBriefly is like Show, but has only the first entries of the lists of services and warnings.
func (t *Transfer) ShowBriefly() api.Transfer {
	brief := *t
	brief.Services, brief.Stops, brief.Warnings = shorten(t.Services), shorten(t.Stops), shorten(t.Warnings)
	return brief.Show()
}

// Title returns a text such as "the move of volume shop_data to n2".
func (t *Transfer) Title() string {
	noun := string(t.Kind)
	if t.Kind == api.Recover {
		noun = "recovery"
	}
	text := "the " + noun + " of volume " + t.Items[0].title()
	if len(t.Items) > 1 {
		text += " and its group"
	}
	switch {
	case t.To.Host == "":
		return text
	case t.Kind == api.Move || t.Kind == api.Return && !t.InPlace():
		return text + " to " + t.To.Host
	}
	return text + " on " + t.To.Host
}

// World is what a Tracker needs of the scheduler. A result named why is empty if all is well.
type World interface {
	// Locate returns the current ID of a machine, and whether it can be reached.
	Locate(volumes.Place) (volumes.Place, Presence)
	// Check returns why an open transfer must fail.
	Check(*Transfer) (why string)
	// Prove returns a target with room for the group. It returns neither result while it waits for offers. After the phase
	// Placing, it considers only Transfer.To.
	Prove(*Transfer) (to volumes.Place, why string)
	// Urgency returns how urgent an active transfer is now.
	Urgency(*Transfer) Urgency
	// Runs reports whether tasks may use the volumes during a copy.
	Runs(*Transfer) bool
	// Waits returns why the tasks must not stop yet.
	Waits(*Transfer) (why string)
	// AllowedUntil returns until when a drain of the source lets jobs run, or a stopping task may take its time. It may be zero.
	AllowedUntil(*Transfer) time.Time
	// Stop stops the tasks of the volumes, and reports whether all have ended. It may add Items to a move.
	Stop(*Transfer) (ended bool)
	// Generation returns the highest LastGeneration of the earlier transfers of the volumes.
	Generation(*Transfer) int64
	// Commit binds the volumes to the target.
	Commit(*Transfer)
	// Resumed returns why the services are not ready yet, and whether they have failed.
	Resumed(*Transfer) (why string, failed bool)
	// Unrecorded returns the current name of a volume whose repositories don't know yet that the transfer has discarded snapshots,
	// or "". failure is set if the snapshot that records this has failed.
	Unrecorded(*Transfer) (volume, failure string)
	// Changed reports a new phase.
	Changed(*Transfer)

	// RetainCopy records an old copy of a volume, unless its Name is empty. It forgets that agent's copy whose name is used.
	RetainCopy(volume string, old api.OldCopy, used string)
	// Deleted reports the end of a step of Tracker.Delete. kept is the copy that the agent has now, or nil.
	Deleted(what volumes.Retire, at volumes.Place, kept *volumes.Aside)
	// Purged reports the end of a step of Tracker.Purge.
	Purged(what volumes.Retire, at volumes.Place)
	// Damaged reports that a snapshot of the catalogue can't be read.
	Damaged(volume, snapshot, why string)

	// Save stores a record with the next commit. A nil value deletes it.
	Save(key string, value any)
	// NewID returns an ID that is unique for all time.
	NewID() string
	// NewDataID returns a random volumes.Identity.ID.
	NewDataID() string
	// Begin asks an agent for a step after the next commit. Tracker.Record takes the answer.
	Begin(id string, at volumes.Place, s volumes.Step)
	// Cancel stops asking for a step. It may still take effect.
	Cancel(id string)
}
