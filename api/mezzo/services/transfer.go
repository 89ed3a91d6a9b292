package services

import (
	"time"

	"mezzo/api/mezzo/volumes"
)

// The paths for transfers, which bring the data of volumes to an agent. docs/guides/moving-data.md describes them for users.
const (
	TransfersPath      = "/services/transfers"        // GET ?Scope, optionally with id=ID: Transfers
	TransferStartPath  = "/services/transfers/start"  // POST TransferRequest: Transfers
	TransferCancelPath = "/services/transfers/cancel" // POST TransferCancel: Transfers
)

// TransferKind says where a transfer gets its data.
type TransferKind string

// The kinds of transfers.
const (
	Move     TransferKind = "move"     // from the volumes' agent; no write is lost
	Restore  TransferKind = "restore"  // from snapshots
	Recover  TransferKind = "recover"  // from the last snapshots of all volumes of a lost machine; only for operators
	Return   TransferKind = "return"   // from copies that were set aside; only for operators
	Undelete TransferKind = "undelete" // only in a request: a Return to a Deleted copy, which any member may start
)

// TransferRequest starts transfers. Only Recover can start more than one.
type TransferRequest struct {
	Team string       `json:"team,omitempty"` // as in Scope; for Recover it may be AllTeams
	Kind TransferKind `json:"kind"`
	// ID makes the request safe to repeat. The client chooses it at random.
	ID     string `json:"id,omitempty"`
	Volume string `json:"volume,omitempty"` // Volume.Name; not for Recover
	// Agent is the ID or the host name of the target, which the scheduler chooses otherwise. For Recover it names the lost machine.
	Agent string `json:"agent,omitempty"`
	// Snapshot is the ID of a snapshot for Restore, and OldCopy.Name for Return. The default is the newest.
	Snapshot string `json:"snapshot,omitempty"`
	As       string `json:"as,omitempty"`      // for Restore: the volume to write, if it is another one
	Alone    bool   `json:"alone,omitempty"`   // for Restore: leaves out the other volumes of the same point in time
	Replace  bool   `json:"replace,omitempty"` // for Restore: allows it to set existing data aside
	Off      bool   `json:"off,omitempty"`     // for Recover: the caller confirms that the machine is switched off
	Empty    bool   `json:"empty,omitempty"`   // for Recover: volumes without a snapshot start empty
	// Confirmed, unless it is absent, lists the data that the user has seen in the plan, as "TEAM/VOLUME=SNAPSHOT". SNAPSHOT is
	// TransferVolume.Snapshot. The request is refused if it would write any other volume, or any other data.
	Confirmed []string `json:"confirmed,omitzero"`
	// DryRun returns the plan, or the refusal, that the request would get, and changes nothing. It needs no Off.
	DryRun bool `json:"dry_run,omitempty"`
}

// TransferCancel ends a transfer that has not changed its volumes yet. Stopped services start again where they were.
type TransferCancel struct {
	Team string `json:"team,omitempty"` // as in Scope
	ID   string `json:"id"`             // of the transfer, or the name of one of its volumes
}

// Transfers lists transfers, or plans of them, by team and then the oldest first. Ended ones are kept for a day.
type Transfers struct {
	Unknown
	Transfers []Transfer `json:"transfers"`
	Notes     []string   `json:"notes,omitempty"` // what else the user should know
	// Idle is set if a recovery changes nothing: it has no transfer that is possible, and lets no service start elsewhere.
	Idle bool `json:"idle,omitempty"`
	// Forbidden counts the teams that a recovery leaves out because the caller may not recover them, although they need it.
	Forbidden int `json:"forbidden,omitempty"`
}

// TransferPhase says how far a transfer is.
type TransferPhase string

// The phases. A transfer skips those that it does not need.
const (
	Planned    TransferPhase = "planned"    // it has not been started
	Impossible TransferPhase = "impossible" // it can't be started; Transfer.Message says why
	Placing    TransferPhase = "placing"    // it waits for its turn, and for an offer that proves that the target has free capacity
	Copying    TransferPhase = "copying"    // the services run
	Preparing  TransferPhase = "preparing"  // it waits for images, jobs, or the other members of a quorum
	Halting    TransferPhase = "stopping"   // the services stop
	Finishing  TransferPhase = "finishing"  // it sends the last changes
	Installing TransferPhase = "installing" // the complete copies become the volumes
	Resuming   TransferPhase = "starting"   // the volumes are on the target, and the services start
	Done       TransferPhase = "done"
	Aborted    TransferPhase = "failed" // or cancelled; see Transfer.Message and Transfer.Committed
)

// Active reports whether a transfer in this phase has been started, and has not ended.
func (p TransferPhase) Active() bool {
	return p != Planned && p != Impossible && p != Done && p != Aborted
}

// Transfer brings a group of volumes, which must share an agent, to that agent.
type Transfer struct {
	ID    string        `json:"id,omitempty"` // empty in a plan
	Team  string        `json:"team"`
	Kind  TransferKind  `json:"kind"`
	User  string        `json:"user,omitempty"` // the account that has started it; empty after a drain or an automatic failover
	Phase TransferPhase `json:"phase"`
	// Message says what it does or waits for, or why it has failed or is impossible.
	Message string           `json:"message,omitempty"`
	Volumes []TransferVolume `json:"volumes"`
	// Services has all that mount the volumes, as PROJECT/SERVICE. Stops has those of them that run now, and must stop.
	// After the end, each has at most 20 names, and then the number of the others.
	Services []string `json:"services,omitempty"`
	Stops    []string `json:"stops,omitempty"`
	Warnings []string `json:"warnings,omitempty"`

	FromID string `json:"from_id,omitempty"` // the agent that had the volumes; empty for new ones
	From   string `json:"from,omitempty"`    // its host name
	ToID   string `json:"to_id,omitempty"`
	To     string `json:"to,omitempty"`

	Pass       int   `json:"pass,omitempty"`       // of a move, from 1
	DoneBytes  int64 `json:"done_bytes,omitempty"` // of the current steps
	TotalBytes int64 `json:"total_bytes,omitempty"`
	SentBytes  int64 `json:"sent_bytes,omitempty"` // by all passes of a move

	Started   time.Time `json:"started,omitzero"`
	Committed time.Time `json:"committed,omitzero"` // since when the volumes have the new data and agent
	Ended     time.Time `json:"ended,omitzero"`
	// DowntimeSeconds is the time from the stop of the services until they were ready again; 0 if it has stopped none.
	DowntimeSeconds float64 `json:"downtime_seconds,omitempty"`
}

// TransferVolume is one volume of a Transfer.
type TransferVolume struct {
	Name string `json:"name"`
	// Source is the volume whose snapshot it gets, if that is another one.
	Source string `json:"source,omitempty"`
	// Snapshot is the ID of that snapshot, or OldCopy.Name. It is empty for a move, and if the volume has no snapshot.
	Snapshot string    `json:"snapshot,omitempty"`
	Time     time.Time `json:"time,omitzero"` // of that data
	Bytes    int64     `json:"bytes,omitempty"`
}

// Confirmation returns the entry of TransferRequest.Confirmed for a volume of a team.
func (v TransferVolume) Confirmation(team string) string {
	return team + "/" + v.Name + "=" + v.Snapshot
}

// OldCopy is a copy of a volume that no service gets. It stays until a user removes it, or until it Expires.
type OldCopy struct {
	Name string   `json:"name"` // "VOLUME@NUMBER"; only "VOLUME" for the kind Unclaimed
	Kind CopyKind `json:"kind,omitempty"`
	// Team and Project are set in Volumes.Copies. Project is empty if it is unknown.
	Team     string           `json:"team,omitempty"`
	Project  string           `json:"project,omitempty"`
	Data     volumes.Identity `json:"data,omitzero"`
	Expires  time.Time        `json:"expires,omitzero"` // when the disk space of a Deleted copy is freed
	AgentID  string           `json:"agent_id"`
	Host     string           `json:"host"`
	Bytes    int64            `json:"bytes"`
	Written  time.Time        `json:"written,omitzero"` // the newest change of any of its files
	SetAside time.Time        `json:"set_aside"`
	Transfer string           `json:"transfer"` // the ID of the transfer that has replaced it
	// Newer is set if it is from a lost machine, and has writes that the recovered volume lacks.
	Newer bool `json:"newer,omitempty"`
	// Unused is set if a failed transfer has left it, and no task has ever had it.
	Unused bool `json:"unused,omitempty"`
	// Aliases has the former names of the volume of a Deleted copy.
	Aliases []string `json:"aliases,omitempty"`
	// StoredName is the name under which its agent stores it. It is only set if its volume has been renamed.
	StoredName string `json:"stored_name,omitempty"`
}
