package paxos

// Kind is the type of an entry. The values are stored on disk and sent to peers: do not renumber.
type Kind uint8

// Kinds of entries.
const (
	Nop      Kind = iota + 1 // fills a position for which a new leader found no entry, or is the seal of a term
	Data                     // what the user of the log appended
	Truncate                 // removes all positions below the one encoded in Entry.Data
	Members                  // replaces the set of voters; Entry.Data is an encoded Membership
)

// Entry is a value that was proposed for a position of the log.
type Entry struct {
	Position uint64
	Ballot   Ballot // the ballot at which it was proposed; the same value may be proposed again at a higher one
	Kind     Kind
	Data     []byte // never modified
}

// Type is the type of a message. The values are sent to peers: do not renumber.
type Type uint8

// Message types. Each comment names the fields that the type uses in addition to the common ones.
const (
	// Hello announces the sender to the other configured replicas. A replica sends it while it
	// has no ensemble, no vote, or a new address, or while voters are missing. Uses Voters.
	Hello Type = iota + 1
	// Welcome tells an empty replica which ensemble to join. Uses Members.
	Welcome
	// PreVote asks whether the receiver would promise Ballot. Nothing is saved for it.
	PreVote
	// PreVoteOK answers yes. There is no message for no.
	PreVoteOK
	// Prepare asks the receiver to promise Ballot: to ignore all lower ones from now on.
	Prepare
	// Promise says that Ballot is promised. Entries contains every entry that the sender has
	// accepted and does not know to be chosen.
	Promise
	// Accept asks the receiver to accept Entries, which are consecutive from Low on and were all
	// proposed at Ballot. Without Entries it is a heartbeat. Stamp is the leader's tick.
	Accept
	// Accepted answers an Accept and echoes its Stamp. Normally it says that the entries of Ballot in
	// [Low, High) are on the sender's disk. If Gap is set, the sender accepted nothing because it lacks
	// earlier entries, and the leader must resend from High on. In answers to a heartbeat, High is 0.
	Accepted
	// Nack says that the sender has promised Ballot, which is higher than that of the message it
	// answers. The receiver must give up its lower ballot.
	Nack
	// Fetch asks for the chosen entries from Low on.
	Fetch
	// Chosen carries the chosen Entries from Low on. Positions below Begin are truncated. Members is
	// the sender's newest membership.
	Chosen
	// Resign says that the leader of Ballot has given up, so its lease need not be waited for.
	Resign
)

// Message is what replicas send each other. It may be lost, repeated, reordered or late.
type Message struct {
	Type     Type   // what the message is for
	From     ID     // the sender
	Addr, To string // addresses of the sender and the receiver
	Ensemble ID     // the sender's ensemble; zero if it belongs to none yet
	Chosen   uint64 // the sender knows that all positions below are chosen
	// Lineage is the sender's. Replicas whose logs have parted ignore each other; see lineage.go.
	Lineage Lineage

	// Which of the remaining fields are used depends on Type.

	Ballot    Ballot     // the ballot that the message is about
	Low, High uint64     // a range of positions, [Low, High)
	Begin     uint64     // the sender's first position that is not truncated
	Stamp     uint64     // tick at which the leader sent the Accept; its lease is measured from then
	Leeway    uint32     // in Accept, the leader's leeway in ticks; see SetLeeway
	Voters    int        // the number of voters that the sender is configured with
	Gap       bool       // nothing was accepted, because earlier entries are missing
	Entries   []Entry    // the entries that are proposed, reported or chosen
	Members   Membership // the sender's newest membership

	// Doubt is the nonce of a replica in doubt (see doubt.go), or 0. In PreVoteOK and Promise it shows
	// that the sender is in doubt. In Accepted it asks where the leader's proposals end. The leader
	// repeats it in an Accept whose High is the answer.
	Doubt uint64
}

// State is the data that a replica must persist in addition to its entries.
type State struct {
	// Ensemble is the group of replicas that this one belongs to. It is zero while the replica is
	// empty, and then the other fields are too.
	Ensemble ID
	// Promised is the highest ballot that the replica promised. On disk it may be lower than the
	// ballot of an accepted entry, which implies the same promise; New uses the higher of both.
	Promised Ballot
	// Begin is the first position that is not truncated. Begin ≤ Chosen.
	Begin uint64
	// Chosen is the position below which the replica knows everything to be chosen. On disk it may
	// lag, because the replica can learn it again after a restart.
	Chosen uint64
	// Members is the newest membership that the replica knows. A replica that is catching up can learn
	// a membership before it has the log up to that entry. It is not a candidate until it has.
	Members Membership
	// Lineage identifies the terms that have written the log. It may be ahead of Chosen.
	Lineage Lineage
	// Doubt is set while the disk may lack entries that the replica has acknowledged. The shell sets it
	// for New, and must restore Promised in any case. The core clears it; see doubt.go.
	Doubt bool
}

// Ready is a batch of work that the shell (the code that owns the Core) must do. Several batches may
// be in progress at once, but their State and Entries must be saved in the order in which Core.Ready
// returned them.
//
//  1. Send the messages in Send. They promise nothing, so they need not wait.
//  2. Save State and Entries atomically, because State may declare these entries chosen.
//  3. When this batch and all earlier ones are durable, send the messages in SendAfter, and
//     let users read the positions below Chosen.
type Ready struct {
	State   *State  // the state to save; nil if it did not change
	Entries []Entry // the entries to save; a later entry for the same position replaces the earlier one
	// NewLineage is set if State.Lineage has changed. It is large and rarely does, so it need not be written otherwise.
	NewLineage bool

	Send      []Message // messages to send at once
	SendAfter []Message // messages to send after the save: each tells another replica what is on this disk
	Serve     []Message // incoming Fetch messages; the shell answers each from its disk (see Core.Post)

	Chosen uint64 // positions below can be read after the save
	Begin  uint64 // positions below can be deleted after the save

	// Refused are messages from incompatible replicas, which belong to another ensemble or have a
	// different number of voters configured. The shell reports them to the operator.
	Refused []Message
	// Parted are the addresses of replicas that were ignored because their logs have parted from this one's. The shell reports them too.
	Parted []string
	// ElectedInDoubt is set if this replica has won an election in which a quorum of the voters was in
	// doubt. Acknowledged entries may then be lost for good. The shell reports that too.
	ElectedInDoubt bool
}
