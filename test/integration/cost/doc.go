// Package cost counts the work that real daemons do for one short task, and fails when a count rises clearly.
package cost
