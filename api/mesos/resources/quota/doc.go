// Package quota tracks each role's guarantee, limit and consumption in a Ledger. The allocator
// uses it to compute how much more a role may be offered (an Allowance).
//
// Roles are paths and form a tree. A role's consumption also counts toward its ancestors, so a
// guarantee or limit applies to a role and its descendants together.
//
// The part of a guarantee that is not consumed yet is unsatisfied. The allocator holds it back
// as headroom. Nested guarantees are not held back twice:
//
//	unsatisfied(role) = max(guarantee(role) − consumed(role), Σ unsatisfied(child))
//
// Example: eng is guaranteed 10 CPUs and consumes 4. Its child eng/web is guaranteed 8 and
// consumes 3. The unsatisfied amount is 5 for eng/web and max(10 − 4, 5) = 6 for eng. If 20 CPUs
// are free, 6 are headroom and the other 14 are available to any role, up to its limit. eng/web
// may claim all 6 CPUs of headroom. Other roles within eng may claim only the 1 CPU that is not
// guaranteed to eng/web.
//
// The package does no I/O and is not safe for concurrent use.
//
//mezzo:pure package
package quota
