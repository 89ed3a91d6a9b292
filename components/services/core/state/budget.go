package state

// WorkBudget counts the steps of one Flush or one read, in the searches whose cost is a product of several limits:
//
//   - volume.Group, for each task that waits, goes through all services that share volumes with it, and through their volumes.
//   - Placer.Explain, for each task that waits, goes through all agents, and through the constraints of those services.
//   - Package batch, for each gang and each job before one, goes through all agents. It has a budget of its own.
//
// A team could make these take hours, and nobody could read or remove its services meanwhile. So once a call has spent its
// budget, further tasks get a general reason, and those that share a volume without an agent wait for a later Flush.
type WorkBudget int

// MaxSteps takes about a quarter of a second.
const MaxSteps = 10_000_000

// Reset begins a new budget.
func (b *WorkBudget) Reset() { *b = 0 }

// Add counts steps.
func (b *WorkBudget) Add(steps int) { *b += WorkBudget(steps) }

// Spent reports whether the call must search no further.
func (b *WorkBudget) Spent() bool { return *b > MaxSteps }
