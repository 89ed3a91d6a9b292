package services

// DataChoice answers the questions of a Plan. A request fails with status 409 if one of its questions has no answer.
type DataChoice struct {
	// Keep takes the way that DataQuestion.Keep offers.
	Keep bool `json:"keep,omitempty"`
	// Leave goes on without the earlier data, which stays where it is. With Keep, it answers only what that does not.
	Leave bool `json:"leave,omitempty"`
	// Share lets several services, replicas or jobs write to one volume at the same time.
	Share bool `json:"share,omitempty"`
	// Rerun runs each migration again that restored data lacks. Skip lets it count as completed instead. Only one of them may be set.
	Rerun bool `json:"rerun,omitempty"`
	Skip  bool `json:"skip,omitempty"`
}

// Union returns a choice with every answer that c or other gives.
func (c DataChoice) Union(other DataChoice) DataChoice {
	return DataChoice{
		Keep: c.Keep || other.Keep, Leave: c.Leave || other.Leave, Share: c.Share || other.Share,
		Rerun: c.Rerun || other.Rerun, Skip: c.Skip || other.Skip,
	}
}

// The flags of the commands that set the fields of a DataChoice. Refusals name them.
const (
	KeepDataFlag  = "--keep-data"
	LeaveDataFlag = "--leave-data"
	ShareDataFlag = "--share-data"
	RerunFlag     = "--rerun-migrations"
	SkipFlag      = "--skip-migrations"
)

// QuestionKind says what a request would do to data.
type QuestionKind string

// The kinds of questions.
const (
	StartsEmpty  QuestionKind = "starts_empty"  // a mount gets no data, although its earlier data or snapshots exist
	LeavesData   QuestionKind = "leaves_data"   // a service no longer gets the data of a writable mount
	NeedsMove    QuestionKind = "needs_move"    // a volume is on an agent that its service may no longer use
	SecondWriter QuestionKind = "second_writer" // a volume gets writers that no file names together
	FormerName   QuestionKind = "former_name"   // a file mounts a volume by a name that it had before a rename
	// LacksMigration means that a restore has brought back data from before the last run of a migration.
	LacksMigration QuestionKind = "lacks_migration"
)

// DataQuestion is a change of data for which a request needs the user's consent.
type DataQuestion struct {
	Kind    QuestionKind `json:"kind"`
	Service string       `json:"service,omitempty"`
	Volume  string       `json:"volume"` // the volume that has the data, or its snapshots
	// Text says what would happen, such as "db would start EMPTY in /data; its data stays in volume shop_pg on h1".
	Text string `json:"text"`
	// Keep and the next fields say what each field of DataChoice would do, such as "keep the data under the name shop_pgdata".
	// One that is empty does not answer the question.
	Keep  string `json:"keep,omitempty"`
	Leave string `json:"leave,omitempty"`
	Share string `json:"share,omitempty"`
	Rerun string `json:"rerun,omitempty"`
	Skip  string `json:"skip,omitempty"`
}

// Answer returns what a choice does about the question, or "" if it does not answer it.
func (q DataQuestion) Answer(c DataChoice) string {
	switch {
	case c.Keep && q.Keep != "":
		return q.Keep
	case c.Leave && q.Leave != "":
		return q.Leave
	case c.Share && q.Share != "":
		return q.Share
	case c.Rerun:
		return q.Rerun
	case c.Skip:
		return q.Skip
	}
	return ""
}

// Renamed returns the sentence that tells a user the current name of a volume.
func Renamed(former, current string) string { return "volume " + former + " is now called " + current }

// CopyKind says why no service gets a copy of a volume.
type CopyKind string

// The kinds of copies.
const (
	Replaced CopyKind = "replaced" // a transfer has set it aside
	Deleted  CopyKind = "deleted"  // a user has removed its volume; Undelete brings it back until OldCopy.Expires
	// Unclaimed is a volume that an agent reports, and that is not the data which the masters know by its name. UseVolume takes it.
	Unclaimed CopyKind = "unclaimed"
)

// VolumeClaim is a mount that gets the data of a volume.
type VolumeClaim struct {
	Project string `json:"project"`
	Service string `json:"service"`
	Target  string `json:"target"`            // the mount point
	Replica int    `json:"replica,omitempty"` // set if the volume is for only that replica
	Machine bool   `json:"machine,omitempty"` // the volume is for the replica of a global service on its agent
	Writes  bool   `json:"writes,omitempty"`
	Down    bool   `json:"down,omitempty"` // the service is removed, and gets the data again with the next `mezzo up`
}
