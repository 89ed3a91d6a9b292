// Package qos protects tasks on guaranteed resources from interference by tasks on revocable
// resources. It is pure: the agent passes in the time and usage samples, and carries out the
// decisions.
//
// A guaranteed task "suffers" if it waits for a CPU although it uses less than its allocation, or if
// it stalls on memory. For every Config.Patience during which some task suffers, the Controller
// escalates by one step:
//
//	throttle all revocable tasks to half their usage ─▶ halve again … ─▶ evict the heaviest user
//
// Evictions start when all revocable tasks are throttled to Config.MinMilli, and remove one task per
// step. Memory stalls skip the throttling steps. For every Config.Calm during which no task suffers,
// the Controller doubles the limits, until no task is throttled.
//
// # Invariants
//
//  1. Only tasks on revocable resources are throttled or evicted.
//  2. A task is evicted because of CPU contention only after it has been throttled.
//  3. No limit is lowered while no task suffers.
//
//mezzo:pure package
package qos
