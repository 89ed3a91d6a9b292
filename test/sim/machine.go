package sim

import (
	"fmt"
	"slices"
	"time"
)

// The size of each machine.
const machineCPUs, machineMemMB = 32, 64 << 10

// machine runs a master and an agent.
type machine struct {
	w      *world // the world that it is in
	index  int    // in world.machines
	name   string // h1, h2, …
	ip     string
	chance random
	faults faults
	ahead  time.Duration // by how much its wall clock is wrong
	boots  int           // how often it has lost power
	disks  int           // how often it has been replaced
	booted time.Duration // when it last did, since the beginning of the story

	disturbed time.Duration // when its replicas last had a reason to leave, likewise; see checks.noteDisturbances

	master     *process // nil unless it runs
	agent      *agent   // likewise
	sockets    []*socket
	disk       disk
	containers []*container // until the agent destroys them, or the power fails
	addresses  int          // how many addresses its containers have got
}

// faults counts the faults of each kind that a machine has now. They may overlap.
type faults struct {
	off                       int
	masterDown, agentDown     int
	masterFrozen, agentFrozen int
	runtimeBroken, checkFails int
	spoiled                   int   // see spoil
	cut                       []int // by the index of the machine that its packets don't reach
}

func newMachine(w *world, index, of int) *machine {
	name := fmt.Sprint("h", index+1)
	return &machine{
		w: w, index: index, name: name, ip: fmt.Sprint("192.168.0.", index+1), chance: newRandom(w.story.Seed, name),
		faults: faults{cut: make([]int, of)}, disk: newDisk(),
	}
}

// follow starts, kills, freezes and thaws the processes of m, as its faults demand.
func (m *machine) follow() {
	f := &m.faults
	if m.master != nil && f.off+f.masterDown > 0 {
		m.w.log.masterDied(m)
		m.kill(m.master)
		m.master = nil
	}
	if m.agent != nil && f.off+f.agentDown > 0 {
		m.agent.interruptCommit()
		m.kill(m.agent.process)
		m.agent = nil
	}
	if m.master == nil && f.off+f.masterDown == 0 {
		m.master = newProcess(m.w.clock)
	}
	if m.agent == nil && f.off+f.agentDown == 0 {
		startAgent(m)
	}
	if m.master != nil {
		m.master.setFrozen(f.masterFrozen > 0)
	}
	if m.agent != nil {
		m.agent.setFrozen(f.agentFrozen > 0)
	}
}

// kill ends a process. The kernel closes its connections.
func (m *machine) kill(p *process) {
	p.dead = true
	for _, s := range m.sockets {
		if s.owner == p && m.faults.off == 0 {
			s.close()
		}
	}
	m.sockets = slices.DeleteFunc(m.sockets, func(s *socket) bool { return s.closed || s.owner == p })
}

// losePower ends the containers and connections of m, and undoes the writes that were not synced.
func (m *machine) losePower() {
	m.boots++
	m.booted = m.w.elapsed
	for _, c := range m.containers {
		c.stop()
	}
	m.containers = nil
	m.disk.routes = pick(m.chance, m.disk.routes, m.disk.olderRoutes, nil)
}

// hasMaster reports whether the master of m runs, and is not frozen.
func (m *machine) hasMaster() bool { return m.master != nil && !m.master.frozen }
