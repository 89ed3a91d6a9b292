//mezzo:pure file

package shaper

import "time"

// classID is the minor number of an HTB class. It is the same on all cards.
type classID uint16

// The classes. Those of tasks follow from firstTask.
const (
	rootClass    classID = 1
	controlClass classID = 2 // masters and agents
	hostClass    classID = 3 // the machine's other programs, and the kernel
	passingClass classID = 4 // what the machine forwards or relays for others
	lastClass    classID = 5 // what runs among the tasks but is none: the workers of snapshots
	firstTask    classID = 0x10
	maxClass     classID = 0xfff // a tag has 12 bits for it
)

// The parts of a link that are guaranteed, in percent. What a class does not use is lent to the others.
const (
	controlPercent = 5
	hostPercent    = 10
	passingPercent = 5
	lastPercent    = 2
	tasksPercent   = 100 - controlPercent - hostPercent - passingPercent - lastPercent
)

// The order in which classes borrow. HTB serves all guarantees before it lends anything, so even a flood of control traffic can't
// take a task's share.
const (
	borrowsFirst = iota
	borrowsByWeight
	borrowsLast
)

const (
	// usedPercent of a link's rate are handed out. The rest is for the framing of Ethernet, which the queue does not count.
	usedPercent = 98
	// A class may save its guarantee for shareBurst, so that a short answer leaves at the speed of the link.
	shareBurst = 50 * time.Millisecond
	// linkBurst makes up for late timers.
	linkBurst = 5 * time.Millisecond
	// minTurn is the least that a borrower sends in one turn. HTB miscounts if that is less than one packet, which has up to 64 KiB
	// and the headers of its segments.
	minTurn = 70_000
	// maxTurn stays below the 8,128 packets by which WireGuard lets later packets overtake an earlier one.
	maxTurn = 4 << 20
	// turnPerWeight makes minTurn that of 0.1 CPUs.
	turnPerWeight = minTurn / 100
	oneCPU        = 1000
)

// class has the parameters of an HTB class.
type class struct {
	id         classID
	rate, ceil Rate // what is guaranteed, and the most with borrowing
	priority   uint32
	turnBytes  uint32
}

// newClass returns the class that is guaranteed a fraction of a link, and borrows as a task of this weight does.
func newClass(id classID, link Rate, fraction float64, priority uint32, weight int64) class {
	const minRate = 8000
	ceil := link / 100 * usedPercent
	return class{
		id: id, rate: max(minRate, Rate(fraction*float64(ceil))), ceil: ceil, priority: priority,
		turnBytes: uint32(max(minTurn, min(weight, maxTurn/turnPerWeight)*turnPerWeight)),
	}
}

// fixedClasses returns the classes that every shared card has. The first is the parent of all others.
func fixedClasses(link Rate) []class {
	return []class{
		newClass(rootClass, link, 1, 0, 0),
		newClass(controlClass, link, controlPercent/100.0, borrowsFirst, 0),
		newClass(hostClass, link, hostPercent/100.0, borrowsByWeight, oneCPU),
		newClass(passingClass, link, passingPercent/100.0, borrowsByWeight, oneCPU),
		newClass(lastClass, link, lastPercent/100.0, borrowsLast, 0),
	}
}

// taskClass returns the class of a task, where scale is the weight that would get all of the tasks' part.
func taskClass(id classID, link Rate, weight, scale int64) class {
	return newClass(id, link, tasksPercent/100.0*float64(weight)/float64(scale), borrowsByWeight, weight)
}

// rescale returns the scale for tasks with this sum of weights. It is never below the sum, so the guarantees fit the link. A new scale
// changes all classes, so the old one stays while it is near enough.
func rescale(scale, sum int64) int64 {
	if sum == 0 || sum <= scale && scale <= sum+sum*3/10 {
		return scale
	}
	return sum + sum/10
}

// bytesIn returns what a rate sends in some time, but at least a frame.
func bytesIn(r Rate, d time.Duration) uint32 {
	return uint32(max(1600, float64(r)/8*d.Seconds()))
}

// queueBytes bounds the memory of one class's packets. No socket is charged for those that the machine forwards.
func queueBytes(link Rate) uint32 { return min(max(bytesIn(link, 20*time.Millisecond), 1<<20), 4<<20) }
