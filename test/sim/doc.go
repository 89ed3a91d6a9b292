// Package sim simulates a whole cluster on one goroutine. Each machine is a master and an agent. The decisions come from
// the real cores of the master, the orchestrator and the agents, and from the agents' real views of the cluster network. The
// clock, the network, the disks, the containers and the replicated log are models. docs/design/testing.md#the-simulation gives the reasons.
//
// Generate turns a seed into a Story, Play runs it and checks the cluster's promises, and Shrink shortens a story that fails:
//
//	seed 7 machines 3
//	up web replicas=3
//	wait 30s
//	power-off leader 2m
//	wait 20s
//
// A story always plays the same way. To see what happens in one, save it in a file and run
//
//	go test ./test/sim -run TestStory -story FILE
//
// # Where to start reading
//
//   - operation.go lists the steps. request.go has those of users, and fault.go the faults.
//   - check.go and rest.go have the promises. ledger.go has those about data, and data.go and file.go the steps that change
//     data. firstwrite.go has first writes that nobody has reported.
//   - gang.go has the promises about gangs. contest.go has the promises to teams that compete, and rival.go is a greedy
//     framework. hold.go has the promises about held room. reuse.go has a framework that reuses its IDs and makes reservations.
//   - borrow.go has the promises about borrowers, and usage.go models what programs use. vacancy.go has the promise
//     that a service keeps its capacity.
//   - badmachine.go has a machine on which programs fail, and gone.go the tasks that operators declare gone.
//   - release.go has the steps and the promises of releases, and webhook.go those of messages. replace.go replaces a machine.
//   - master.go, tenant.go, framework.go, agent.go, link.go, router.go, steps.go, inventory.go, backup.go, olddisk.go and webhook.go
//     stand in for the shells. Update them when a shell changes what it passes between two cores.
//   - clock.go, wallclock.go, network.go, log.go, machine.go, disk.go, container.go and lease.go are the models.
//
//mezzo:pure package
package sim
