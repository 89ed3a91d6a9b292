//mezzo:pure file

package ledger

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"mezzo/api/limits/bounds"
)

// Pool counts what each account holds of one Limit. All methods but Uses take constant time. Create it with NewPool.
type Pool struct {
	limit   Limit
	held    map[string]int64 // by account; has no zeros
	all     int64            // their sum
	counted int64            // the part of all that counts against the total; see Limit.Soft
}

// NewPool returns a pool of which nothing is in use.
func NewPool(l Limit) *Pool { return &Pool{limit: l, held: map[string]int64{}} }

// Limit returns the limit of the pool.
func (p *Pool) Limit() Limit { return p.limit }

// Held returns what an account holds.
func (p *Pool) Held(account string) int64 { return p.held[p.limit.Account(account)] }

// All returns what all accounts hold together.
func (p *Pool) All() int64 { return p.all }

// Room returns how much more an account can get.
func (p *Pool) Room(account string) int64 { return p.limit.Room(account, p.Held(account), p.counted) }

// Check returns an *Error unless an account has room for n more. It changes nothing.
func (p *Pool) Check(account string, n int64) error {
	return p.limit.Check(account, p.Held(account), p.counted, n)
}

// Add charges n to an account, or refunds it if it is negative. It ignores the limit, so it also records what exists already.
func (p *Pool) Add(account string, n int64) {
	account = p.limit.Account(account)
	p.all += n
	held := p.held[account] + n
	p.counted += p.limit.counted(account, held) - p.limit.counted(account, held-n)
	if held != 0 {
		p.held[account] = held
	} else {
		delete(p.held, account)
	}
}

// Take is Add if Check allows it, and otherwise returns that error.
func (p *Pool) Take(account string, n int64) error {
	err := p.Check(account, n)
	if err == nil {
		p.Add(account, n)
	}
	return err
}

// Uses returns an entry for each account that holds something, in no order.
func (p *Pool) Uses() []Use {
	all := make([]Use, 0, len(p.held))
	for account, held := range p.held {
		all = append(all, p.limit.use(account, held, p.all))
	}
	return all
}

// Pools has one Pool for each Kind. All parts of a core share it, so that their charges count against the same limits.
type Pools struct {
	settings Settings
	byKind   map[Kind]*Pool
}

// NewPools returns pools of which nothing is in use.
func NewPools(s Settings) *Pools { return &Pools{settings: s, byKind: map[Kind]*Pool{}} }

// Of returns the pool of a limit. If ps is nil, it returns a new pool with the default limit.
func (ps *Pools) Of(k Kind) *Pool {
	if ps == nil {
		return Settings(nil).Pool(k)
	}
	if ps.byKind[k] == nil {
		ps.byKind[k] = ps.settings.Pool(k)
	}
	return ps.byKind[k]
}

// Uses returns the entries of all pools, in no order.
func (ps *Pools) Uses() (all []Use) {
	for _, p := range ps.byKind {
		all = append(all, p.Uses()...)
	}
	return all
}

// Path is where the leader answers GET with a Report. Each caller sees the accounts whose frameworks it may see.
const Path = "/limits"

// Report lists what accounts use of the leader's limits.
type Report struct {
	Uses []Use `json:"uses"` // sorted by account and limit; an account has no entry for a limit that it does not use
}

// Use is what one account uses of one limit.
type Use struct {
	Account string `json:"account"` // "team:NAME", or the name of an account; empty for callers without an account
	Limit   string `json:"limit"`   // its name in --account_limits
	Unit    string `json:"unit"`    // "count", "bytes" or "nanoseconds"
	Used    int64  `json:"used"`    // for a limit per second: the part of the burst that is spent
	// Allowed is the account's ceiling, or its burst for a limit per second. It is null if there is none.
	Allowed *int64 `json:"allowed"`
	// UsedByAll and Total are for all accounts together. Total is null if there is no such limit.
	UsedByAll int64  `json:"used_by_all"`
	Total     *int64 `json:"total"`
}

func (l *Limit) use(account string, held, all int64) Use {
	finite := func(n int64) *int64 {
		if n >= Unlimited {
			return nil
		}
		return &n
	}
	return Use{
		Account: account, Limit: string(l.Kind), Unit: string(cmp.Or(l.Unit, Count)), Used: held, Allowed: finite(l.Of(account)),
		UsedByAll: all, Total: finite(l.Total),
	}
}

// Footprint estimates the bytes of memory that a decoded message takes. size is that of its encoding. An empty label has
// two bytes there, and about a hundred in memory, so Footprint counts the elements of each message that is not small. It also
// counts the escapes of its strings, because a daemon keeps and sends such messages as JSON too.
func Footprint(m proto.Message, size int) int64 {
	if size <= smallBytes {
		return FootprintOfSize(bounds.Size{Bytes: size})
	}
	return FootprintOfSize(bounds.Measure(m, size))
}

// smallBytes is the size up to which only the encoding of a message counts for its footprint.
const smallBytes = 1 << 10

// FootprintOfSize is Footprint for a message that is measured already.
func FootprintOfSize(s bounds.Size) int64 {
	const smallFactor, elementBytes = 4, 64
	if s.Bytes <= smallBytes {
		return smallFactor * int64(s.Bytes)
	}
	return int64(s.Bytes+s.Escapes) + elementBytes*int64(s.Elements)
}

// FootprintOf is Footprint for a caller that does not know the size.
func FootprintOf(m proto.Message) int64 { return Footprint(m, proto.Size(m)) }
