package catalog

import (
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/api/wire/usage"
)

// contended is a set of resources. Bit i stands for usage.Contention_Resource i.
type contended uint8

// contendedOf ignores the resources that this release does not know.
func contendedOf(resources ...usage.Contention_Resource) (set contended) {
	for _, r := range resources {
		if r >= usage.Contention_CPU && r <= usage.Contention_IO {
			set |= 1 << r
		}
	}
	return set
}

// setTrafficAndStall adds the parts of a sample that the machine's sample lacks.
func (m *measured) setTrafficAndStall(u *usage.ContainerUsage) {
	m.hasIO, m.io = u.GetIo() != nil, flowsOf(u.GetIo().GetRead(), u.GetIo().GetWritten())
	m.hasNetwork, m.network = u.GetNetwork() != nil, flowsOf(u.GetNetwork().GetReceived(), u.GetNetwork().GetSent())
	m.stalled, m.causes = contendedOf(u.GetContention().GetStalled()), contendedOf(u.GetContention().GetCauses()...)
	m.ioCapBytes = float32(u.GetContention().GetIoCapBytes())
}

func (t *task) isStalled() bool { return t.live && t.used.stalled != 0 }

// waits returns the resource for which a stalled container waits, as in api.Stall and in words, and its share of the time.
func (m *measured) waits() (resource, words string, share float32) {
	switch m.stalled {
	case contendedOf(usage.Contention_CPU):
		return "cpu", "a CPU", m.cpuPressure
	case contendedOf(usage.Contention_MEMORY):
		return "memory", "memory", m.memPressure
	}
	return "io", "disks", m.ioPressure
}

// stall describes how a neighbour or an I/O cap slows the task down, or returns nil. It names the neighbour only to a caller
// that may see it.
func (t *task) stall(vis *Visibility) *api.Stall {
	if t.live && t.used.ioCapBytes > 0 && (!t.isStalled() || t.used.stalled == contendedOf(usage.Contention_IO)) {
		return &api.Stall{Resource: "io", Message: "Its agent throttles it to " + readable.Bytes(float64(t.used.ioCapBytes)) +
			"/s on a disk, because it took more than its share while others waited. Reserve more CPUs to raise its share."}
	}
	if !t.isStalled() {
		return nil
	}
	resource, words, share := t.used.waits()
	out, name := &api.Stall{Resource: resource}, "another task on its agent"
	if cause := t.agent.topSuspect(vis, func(_ api.Amounts, m *measured) float64 { return float64(m.causes & t.used.stalled) }); cause != nil {
		out.Cause, name = &cause.ref, cause.ref.Name
	}
	out.Message = "It waits for " + words + " " + readable.Percent(float64(share)) + " of the time, because of " + name + "."
	return out
}
