package allocator

import (
	"cmp"

	"mezzo/api/mesos/ids"
)

// One tenant can have thousands of clients, each with minima, constraints and requests, and a cycle compares them with each
// agent. That can take minutes, and a leader resigns after 10 s. So the allocator counts and limits its work. One unit is about
// one comparison of two amounts. The limits are:
//
//   - The accounts share one budget per pass. Once an account has spent more than the budget has left, it gets no offers in
//     the rest of that pass; the others still do. Each cycle shuffles the agents, so all agents get their turn.
//   - Requests break ties only as long as they have cost less than a quarter of that budget.
//   - SetRequests stops checking at maxWork, and accepts the remaining requests unchecked.
//   - Explain rejects a query that costs too much, and asks the caller to name one role or one agent.
//   - Between two cycles, tests of costly constraints stop at maxWork. An untested one then counts as rejecting the agent.
//   - An offer costs work in proportion to its size; see offerSize. So does its release, and one event can release all offers
//     of an account. So an account gets no further offers while the unanswered ones exceed MaxUnanswered.
const (
	maxWork = 20_000_000
	// maxClusterWork is the higher limit for steps that must visit every agent of a large cluster even in normal use.
	maxClusterWork = 3 * maxWork

	// The budget of a pass grows with its agents. One account can spend half of it.
	minPassWork, maxPassWork, passWorkOfAgent = 2 * maxWork, 8 * maxWork, 12_000
)

// The work of some steps.
const (
	clientWork = 10  // to look at a client, or to copy one resource
	partWork   = 100 // to compute a part of an agent, or to describe an agent
	cheapWork  = 500 // a constraint that costs at most this much is always tested
	sizeWork   = 20  // for each unit of an offer's size
)

const (
	// minOfferSize is the part of an offer's size that does not depend on its agent.
	minOfferSize = 64
	// MaxUnanswered limits the sum of the sizes of an account's unanswered offers. That is about 55,000 ordinary offers, or 20,000
	// of agents with 128 reservations. One cycle can exceed it, within its budget.
	MaxUnanswered = 4_000_000
)

// offerSize returns about how many resources the allocator copies to make or release an offer of an agent to a framework.
func offerSize(ag *agent, f ids.FrameworkID) int {
	return minOfferSize + ag.Total.Len() + ag.allocations[f].Len()
}

// account returns the key of a framework for limits and cooldowns.
func (f *framework) account() string { return cmp.Or(f.Account, " "+string(f.ID)) }

// SizeOf returns the present size of an offer of a known agent to a known framework, and the account that pays for it.
func (a *Allocator) SizeOf(o Offer) (account string, size int) {
	return a.frameworks[o.Framework].account(), offerSize(a.agents[o.Agent], o.Framework)
}

// LimitUnanswered makes a enforce MaxUnanswered. sum returns the sum of SizeOf for the unanswered offers of an account.
func (a *Allocator) LimitUnanswered(sum func(account string) int) {
	a.budget.unanswered, a.revocable.budget.unanswered = sum, sum
}

// budget divides the work of one pass among the accounts.
type budget struct {
	pass  uint64 // counts the passes
	left  int    // what no account has spent yet; it can become negative
	ties  int    // what preferRequester may still spend
	bills map[string]*int
	cut   bool // set once a client was left out because its account was over budget

	unanswered func(account string) int // see LimitUnanswered; may be nil
}

// begin starts a pass over that many agents.
func (b *budget) begin(agents int) {
	total := min(minPassWork+agents*passWorkOfAgent, maxPassWork)
	*b = budget{pass: b.pass + 1, left: total, ties: total / 4, bills: map[string]*int{}, unanswered: b.unanswered}
}

// billOf returns what the account of a framework has spent in this pass.
func (b *budget) billOf(fw *framework) *int {
	if fw.billPass != b.pass {
		if b.bills[fw.Account] == nil {
			b.bills[fw.Account] = new(int)
		}
		fw.bill, fw.billPass = b.bills[fw.Account], b.pass
		fw.owesAnswers = b.owesAnswers(fw)
	}
	return fw.bill
}

// owesAnswers reports whether the account of a framework exceeds MaxUnanswered now.
func (b *budget) owesAnswers(fw *framework) bool {
	return b.unanswered != nil && b.unanswered(fw.account()) > MaxUnanswered
}

// spend charges work to the account of a client.
func (b *budget) spend(c *client, work int) {
	*b.billOf(c.framework) += work
	b.left -= work
}

// admits reports whether the client's account is still within the budget and MaxUnanswered. Once false, it stays false for
// the pass.
func (b *budget) admits(c *client) bool {
	ok := *b.billOf(c.framework) <= b.left && !c.framework.owesAnswers
	b.cut = b.cut || !ok
	return ok
}
