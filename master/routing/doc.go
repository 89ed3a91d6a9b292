// Package routing is the masters' side of the cluster network. It gives agents their subnets and services their
// addresses, decides who holds a published port, and passes the state of each task on to the agents that need it
// (package feed). It is pure: the master's core calls it, saves its records and sends its messages.
//
// # An endpoint's life
//
// An endpoint is a task or an executor in the cluster network.
//
//	Launch ─▶ claimed ─ Report ─▶ connected ◀─ Report ─▶ ready ─ End ─▶ ended ─ Report ─▶ (removed)
//
// The master fixes the tenant, networks, service and ports at the launch. Only host names can change later (SetRoutes). The
// agent supplies only an address in its own subnet or blocks, and whether the task is ready. An endpoint outlives its task
// until the container has left the network.
//
// All endpoints are in the registry. So a new leader knows the whole network before any agent has returned, and never
// sends a partial view.
//
// # An agent's life
//
//	suspect                    its ready endpoints are suspect: they get traffic only if no others can
//	unreachable                other tasks may take its published ports; after an hour its endpoints are hidden
//	gone, or revoked           its endpoints are removed; after a day its subnet and blocks are free
//
// # Invariants, checked by Verify
//
//  1. Subnets and blocks are disjoint, and so are the addresses of services. Both are inside the plan.
//  2. An endpoint's address is in its agent's subnet or blocks, and all endpoints with one address have the same tenant.
//  3. The service of an endpoint that has not ended exists.
//  4. All claims of a port on one agent have the same holder.
//  5. No two subnets have the same key.
//
//mezzo:pure package
package routing
