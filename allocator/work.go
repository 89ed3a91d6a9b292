package allocator

// One tenant can have thousands of clients, each with minima, constraints and requests, and a cycle compares them with each
// agent. The product can take minutes, and a leader resigns after 10 s. So the allocator counts its work, in units of about
// one comparison of two amounts:
//
//   - A pass has a budget, which the accounts share. An account that has spent more than is left gets no further offers in
//     that pass, and the pass goes on for the others. Each cycle has another random order, so all agents get their turn.
//   - Requests break ties only as long as they have cost less than a quarter of that budget.
//   - SetRequests accepts the requests that it has not checked.
//   - Explain asks for one role, or for one agent.
//   - Between two cycles, costly constraints that were not tested yet count as rejecting.
//   - A round of loan offers ends early.
const (
	maxWork = 20_000_000
	// maxClusterWork is for steps that go through all agents of a large cluster for an honest caller.
	maxClusterWork = 3 * maxWork

	// The budget of a pass grows with its agents. One account can spend half of it.
	minPassWork, maxPassWork, passWorkOfAgent = 2 * maxWork, 8 * maxWork, 12_000
)

// The work of some steps.
const (
	clientWork = 10  // to look at a client, or to copy one resource
	partWork   = 100 // to compute a part of an agent, or to describe an agent
	cheapWork  = 500 // the most for a constraint that is always tested
)

// budget divides the work of one pass among the accounts.
type budget struct {
	pass  uint64 // counts the passes
	left  int    // what no account has spent yet; it can become negative
	ties  int    // what preferRequester may still spend
	bills map[string]*int
	cut   bool // some client was left out for its account's work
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

// admits reports whether the account of a client may cause more work. Once it is false, it stays so for the pass.
func (b *budget) admits(c *client) bool {
	ok := *b.billOf(c.framework) <= b.left
	b.cut = b.cut || !ok
	return ok
}
