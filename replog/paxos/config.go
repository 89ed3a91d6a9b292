package paxos

// Config configures a replica's Core. All times are in ticks, the unit of Core.Tick.
type Config struct {
	ID   ID     // identifies the replica's disk; a new disk needs a new ID
	Addr string // where other replicas reach this one
	// Peers are the addresses of all replicas, including this one. Only these replicas can become voters.
	Peers []string
	// Voters is the target number of voters in the ensemble. It must be the same on all
	// replicas. Default: as many as there are Peers.
	Voters int
	// Bootstrap allows this replica to create a new ensemble when all Peers are reachable and none
	// of them belongs to one yet.
	Bootstrap bool
	Ensemble  ID     // the random ID for an ensemble that this replica creates
	Seed      uint64 // seed for the random delays between elections

	// LeaseTicks is how long a voter refuses to help elect another leader after each message from
	// the current one. Default 12.
	LeaseTicks uint64
	// BatchBytes is the size above which the leader splits entries over several messages. A single
	// entry is never split. Default 1 MiB.
	BatchBytes int
	// WindowBytes and WindowLength limit the entries that are proposed but not yet chosen. Beyond
	// them Propose refuses. Default 16 MiB and 4096.
	WindowBytes  int
	WindowLength int
}

// DefaultLeaseTicks is the default of Config.LeaseTicks.
const DefaultLeaseTicks = 12

func (c *Config) setDefaults() {
	setDefault(&c.LeaseTicks, DefaultLeaseTicks)
	setDefault(&c.BatchBytes, 1<<20)
	setDefault(&c.WindowBytes, 16<<20)
	setDefault(&c.WindowLength, 4096)
	setDefault(&c.Voters, len(c.Peers))
}

func setDefault[T int | uint64](v *T, d T) {
	if *v == 0 {
		*v = d
	}
}

// Timing constants. The length of a lease is set in Config.LeaseTicks.
const (
	// skewTicks is how much earlier the leader's lease ends by its own clock than by the voters'
	// clocks, because theirs may run faster.
	skewTicks = 2
	// heartbeatTicks is the longest time between two messages from the leader to a voter.
	heartbeatTicks = 2
	// turnTicks staggers elections: when the leader is gone, the voters become candidates one after
	// another, this far apart, so that they rarely compete.
	turnTicks = 4
	// resendTicks is the time after which a message without an answer is sent again.
	resendTicks = 6
	// helloTicks is the time between two Hellos, the messages by which a replica announces itself to
	// its peers.
	helloTicks = 4
	// staleTicks is the time after which a replica that sent nothing counts as gone.
	staleTicks = 4 * helloTicks
	// trialTicks is how long a learner must have been in contact before it can become a voter.
	trialTicks = 2 * staleTicks
	// RestTicks is the longest time between two Ticks of a replica that rests (see Core.Resting). Its lease lasts for trialTicks, so
	// its process may stall for as long as that of any other leader.
	RestTicks = trialTicks - DefaultLeaseTicks
	// graceTicks is how long a replica that was paused gets to read its queued messages before it
	// concludes that the leader has failed.
	graceTicks = 4
	// abandonLeases is how many further lease periods a leader waits for a quorum to answer before
	// it steps down, in case the others are only slow. It has no valid lease during that time.
	abandonLeases = 2
	// maxDoublings caps the exponential backoff of the election timeout.
	maxDoublings = 3
)

// maxAhead is how far beyond the chosen prefix of its log a replica accepts entries, in positions.
// It limits the holes that a new leader may have to fill with no-op entries.
const maxAhead = 1 << 20
