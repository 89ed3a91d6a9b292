// Package policy holds the per-role settings that operators configure:
//
//   - the quota of a role: its resource guarantee and limit;
//   - the weight of a role: the size of its fair share relative to other roles.
//
// It validates changes, converts them to registry records, and identifies
// the offers that a new quota no longer allows. The allocator applies the policy. The
// package is pure and is used only by the goroutine that runs mezzo/master/core.
//
// Example: role eng gets a limit of 4 CPUs while 3 are used and 2 offered. ShouldRescind
// then reports true for offers to eng and to roles below it, such as eng/web. The
// core rescinds them, the newest first, until eng is within its limit again.
//
//mezzo:pure package
package policy
