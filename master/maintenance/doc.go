// Package maintenance tracks the machine downtime that operators schedule, and how frameworks
// responded when they were asked to vacate those machines.
//
//	             in the schedule            START_MAINTENANCE
//	machine up ──────────────────▶ draining ─────────────────▶ down
//	    ▲                             │                          │
//	    └─── removed from schedule ───┘                          │
//	    └───────────────────── STOP_MAINTENANCE ─────────────────┘
//
// Unlike a draining agent, a draining machine kills no tasks. Each framework that uses one of its agents
// gets an inverse offer: a request to leave before the maintenance begins. The answers are advisory.
// They move no tasks, but help operators decide when to start. Agents on a machine that is down are
// shut down and may not register.
//
// Schedule tracks the machines, and InverseOffers the requests and answers. Both are pure and are
// used only by the goroutine that runs mezzo/master/core.
//
//mezzo:pure package
package maintenance
