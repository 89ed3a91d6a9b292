// Package probe schedules a task's checks and interprets their results. A task can have a health
// check (TaskInfo.health_check) and a general check (TaskInfo.check). These decisions are pure: the
// caller passes in the time and the outcomes, which it gets from RunHealthCheck and RunCheck.
//
//	Start ─ delay ─▶ Due ─▶ attempt ─▶ Result ─ interval ─▶ Due …
//
// A health check counts consecutive failures. Until the task has been healthy once, failures within
// the check's grace_period_seconds are not counted. Every counted failure is reported to the
// framework, as are the first success and each success that follows a failure. After enough failures,
// the task is killed.
//
// A general check never kills the task, and its result is reported whenever it changes.
//
// # Invariants
//
//  1. Each check has at most one attempt in flight.
//  2. A result is accepted only once, and only from the attempt in flight.
//
// Source: mesos checks/health_checker.cpp, checks/checker_process.cpp.
package probe
