package soak

import (
	"slices"
	"strings"

	"mezzo/test/harness/netns"
)

// effect says what docs/operation/faults.md lets a fault cost.
type effect int

const (
	noMaster  effect = iota // nothing: tasks and traffic don't need a master
	noLaunch                // launches may fail, and the ends of tasks may be unknown
	noAgent                 // the machine learns of no change, so requests may fail if tasks come and go meanwhile
	noPath                  // requests may fail, and machines may not reach each other
	noMachine               // the machine may be of no use, and its tasks may end; the other two must serve without it
)

// fault is a way to break a machine.
type fault struct {
	name    string
	effect  effect
	network bool // Network.Heal ends it, so two of these can't overlap
	begin   func(c *netns.Cluster, h *netns.Host) (repair func())
}

var (
	power = fault{"power", noMachine, false, func(_ *netns.Cluster, h *netns.Host) func() {
		h.PowerOff()
		return h.PowerOn
	}}
	partition = fault{"partition", noMachine, true, func(c *netns.Cluster, h *netns.Host) func() {
		c.Cut([]*netns.Host{h}, netns.Without(c.Agents, h))
		return c.Heal
	}}
	oneWay = fault{"one-way", noPath, true, func(c *netns.Cluster, h *netns.Host) func() {
		c.Drop([]*netns.Host{h}, netns.Without(c.Agents, h)[:1])
		return c.Heal
	}}
	silence = fault{"silence", noAgent, true, func(c *netns.Cluster, h *netns.Host) func() {
		c.BlackHole([]*netns.Host{h}, append(slices.Clone(c.Agents), c.Client))
		return c.Heal
	}}
	freezeAgent = fault{"freeze-agent", noAgent, false, func(_ *netns.Cluster, h *netns.Host) func() {
		h.Freeze()
		return h.Thaw
	}}
	killAgent = fault{"kill-agent", noAgent, false, func(_ *netns.Cluster, h *netns.Host) func() {
		h.Kill()
		return func() { h.Start() }
	}}
	freezeMaster = fault{"freeze-master", noMaster, false, func(_ *netns.Cluster, h *netns.Host) func() {
		h.FreezeMaster()
		return h.ThawMaster
	}}
	killMaster = fault{"kill-master", noMaster, false, func(_ *netns.Cluster, h *netns.Host) func() {
		h.KillMaster()
		return func() { h.StartMaster() }
	}}
	killContainerd = fault{"kill-containerd", noLaunch, false, func(c *netns.Cluster, h *netns.Host) func() {
		c.Logf("FAULT the containerd of %s is killed", h)
		pid, _, _ := strings.Cut(h.Processes(`^(\S*/)?containerd `), " ")
		h.Sh("kill -KILL " + pid)
		return func() {} // the agent starts it again
	}}

	faults = []fault{power, partition, oneWay, silence, freezeAgent, killAgent, freezeMaster, killMaster, killContainerd}
)
