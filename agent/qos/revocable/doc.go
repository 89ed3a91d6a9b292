// Package revocable decides how much of an agent's CPUs and memory is idle, which borrowers may start on it, and when the
// agent tells the master. docs/design/oversubscription.md has the reasons.
//
//	free   = capacity − the size of each task, or its expected usage if that is more − the memory of other programs
//	idle   = capacity − margin − expected usage of all tasks and of other programs, but at least free
//	amount = idle + the sizes of the borrowers (the master subtracts those again)
//
// The agent, the simulation and the replay benchmark all drive an Estimator in the same way:
//
//	at the start, and when reservations change   SetCapacity
//	a task arrives                               Fits, then Set; if it does not fit, Correct before the task's status
//	a task is resized                            Set
//	a task ends                                  Remove; for a borrower, Correct before the task's status
//	every 1 to 30 seconds                        Add
//	a new connection to the master               Reconnect
//	after any of these                           Report, and Missing
//
// # Invariants
//
//  1. A task counts with at least its full size from its arrival, and after it has grown, until it has been measured for long enough.
//  2. The start of a borrower does not change the amount.
//  3. After Correct, the master's amount exceeds the true amount by at most one step, and Fits accepts what the master's amount allows.
//  4. Report lowers the amount at most once a second. It raises the amount at most once per Config.Interval, except that it reports
//     all free capacity right after a task's end.
//
//mezzo:pure package
package revocable
