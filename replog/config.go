package replog

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"mezzo/api/errs"
	"mezzo/replog/paxos"
	"mezzo/replog/wal"
)

// Config configures a replica.
type Config struct {
	Dir   string   // the replica's directory; no other process may use it
	Addr  string   // host:port where the other replicas reach this one
	Peers []string // addresses of all replicas; Addr is added if it is missing
	// Voters is the target number of voting replicas. Default: as many as there are Peers.
	Voters int
	// Grow makes the target number of voters follow the replicas that are invited, instead of Voters: one replica
	// becomes three when two more have caught up, and three become five.
	Grow bool
	// Invited is the list of Log.Invite until its first call. With Grow, it must name the replicas that this one
	// knows of, so that an empty or damaged replica does not take itself for the only one.
	Invited []string
	// Quorum must be zero or the majority of Voters; Open rejects any other value. It exists for
	// operators who know the setting from Mesos, and serves only as a check of Voters.
	Quorum int
	// Bootstrap allows the replicas to create a new log when all of them are empty.
	Bootstrap bool
	// MustExist makes Open fail if the directory is empty.
	MustExist bool
	// Tick is the unit of time of the protocol. A lease is 12 ticks. All replicas need the same. Default 50 ms.
	Tick time.Duration
	// MaxEntryBytes limits the size of an entry. The default and maximum is 16 MiB.
	MaxEntryBytes int
	SegmentBytes  int64 // size of each file of the write-ahead log; default 32 MiB
}

// Deps holds a replica's dependencies.
type Deps struct {
	Log *slog.Logger
	// Release names this program's version. It is saved in Config.Dir, together with the list of
	// storage format features in use.
	Release string
	// Fatal is called when the disk has failed. It must terminate the process.
	Fatal func(error)
	// Dial are the options for connections to other replicas. Default: no encryption.
	Dial []grpc.DialOption
	FS   wal.FS // the files in Config.Dir; nil for the real file system
}

const maxEntryBytes = 16 << 20

func (c *Config) setDefaults() {
	if !slices.Contains(c.Peers, c.Addr) {
		c.Peers = append(slices.Clone(c.Peers), c.Addr)
	}
	if c.Voters == 0 {
		c.Voters = len(c.Peers)
	}
	if c.Tick == 0 {
		c.Tick = defaultTick
	}
	if c.MaxEntryBytes == 0 {
		c.MaxEntryBytes = maxEntryBytes
	}
}

func (c *Config) validate(d Deps) error {
	var problems []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			problems = append(problems, fmt.Errorf(format+": %w", append(args, errs.Invalid)...))
		}
	}
	check(c.Addr != "" && len(c.Addr) <= paxos.MaxAddr, "address %q must be 1 to %d bytes long", c.Addr, paxos.MaxAddr)
	check(len(c.Peers) <= paxos.MaxMembers && c.Voters >= 1 && c.Voters <= paxos.MaxMembers,
		"%d replicas with %d voters: both must be at least 1 and at most %d", len(c.Peers), c.Voters, paxos.MaxMembers)
	check(c.Quorum == 0 || c.Quorum == c.Voters/2+1, "quorum %d is not the majority of %d replicas, which is %d",
		c.Quorum, c.Voters, c.Voters/2+1)
	check(c.MaxEntryBytes > 0 && c.MaxEntryBytes <= maxEntryBytes, "maximum entry size %d must be between 1 and %d bytes",
		c.MaxEntryBytes, maxEntryBytes)
	check(c.Tick > 0, "tick %v must be positive", c.Tick)
	check(d.Log != nil && d.Fatal != nil, "Deps.Log or Deps.Fatal is missing")
	return errors.Join(problems...)
}

func (d *Deps) setDefaults() {
	if d.Dial == nil {
		d.Dial = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	}
}

// Errors returned by the log. Each wraps one of the classes in mezzo/api/errs.
var (
	// ErrDemoted means that this replica's term has ended. An append that fails with it may or may
	// not be in the log; the next leader determines the outcome.
	ErrDemoted = fmt.Errorf("another replica may lead, and the outcome is unknown: %w", errs.Unavailable)
	// ErrClosed means that the log was closed.
	ErrClosed = fmt.Errorf("log is closed: %w", errs.Unavailable)
	// ErrTruncated means that the requested positions were truncated.
	ErrTruncated = fmt.Errorf("truncated: %w", errs.NotFound)
)
