package allocator

// One tenant can have thousands of clients, each with minima, constraints and requests, and a cycle compares them with each
// agent. The product can take minutes, and a leader resigns after 10 s. So the allocator counts its work, in units of about
// one comparison of two amounts, and stops at maxWork:
//
//   - A pass leaves the other agents to later cycles. Each cycle has another random order, so all agents get their turn.
//   - Requests no longer break ties once a pass has used half of it.
//   - SetRequests accepts the requests that it has not checked.
//   - Explain asks for one role.
const maxWork = 20_000_000

// The work of some steps.
const (
	clientWork     = 10   // to look at a client, or to copy one resource
	partWork       = 100  // to compute a part of an agent, or to describe an agent
	constraintWork = 2000 // to test an agent against a constraint, which may have regular expressions
)

// meets is ag.meets, and counts its work.
func (cy *cycle) meets(ag *agent, con *constraint) bool {
	known := len(ag.constraintResults)
	ok := ag.meets(con)
	cy.work += 1 + (len(ag.constraintResults)-known)*constraintWork
	return ok
}
