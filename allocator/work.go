package allocator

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
//   - A round of loan offers ends at maxClusterWork.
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
)

// budget divides the work of one pass among the accounts.
type budget struct {
	pass  uint64 // counts the passes
	left  int    // what no account has spent yet; it can become negative
	ties  int    // what preferRequester may still spend
	bills map[string]*int
	cut   bool // set once a client was left out because its account was over budget
}

// begin starts a pass over that many agents.
func (b *budget) begin(agents int) {
	total := min(minPassWork+agents*passWorkOfAgent, maxPassWork)
	*b = budget{pass: b.pass + 1, left: total, ties: total / 4, bills: map[string]*int{}}
}

// billOf returns what the account of a framework has spent in this pass.
func (b *budget) billOf(fw *framework) *int {
	if fw.billPass != b.pass {
		if b.bills[fw.Account] == nil {
			b.bills[fw.Account] = new(int)
		}
		fw.bill, fw.billPass = b.bills[fw.Account], b.pass
	}
	return fw.bill
}

// spend charges work to the account of a client.
func (b *budget) spend(c *client, work int) {
	*b.billOf(c.framework) += work
	b.left -= work
}

// admits reports whether the client's account is still within the budget. Once false, it stays false for the pass.
func (b *budget) admits(c *client) bool {
	ok := *b.billOf(c.framework) <= b.left
	b.cut = b.cut || !ok
	return ok
}
