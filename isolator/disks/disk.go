package disks

//mezzo:pure file

import (
	"slices"
	"strings"
)

// Mechanism is what makes the kernel divide a disk by weight.
type Mechanism string

// The mechanisms.
const (
	None   Mechanism = ""
	BFQ    Mechanism = "bfq"
	IOCost Mechanism = "io.cost"
)

// Disk has the effective settings of a whole disk.
type Disk struct {
	Name      string // such as "sda"
	Number    string // such as "8:0"
	Scheduler string // such as "mq-deadline" or "none"
	Queues    int    // hardware queues; 0 for a device that can have no scheduler
	CostQoS   string // its line of io.cost.qos; empty if io.cost was never configured for it
}

// Mechanism returns the mechanism that is in effect.
func (d Disk) Mechanism() Mechanism {
	switch {
	case slices.Contains(strings.Fields(d.CostQoS), "enable=1"):
		return IOCost
	case d.Scheduler == string(BFQ):
		return BFQ
	}
	return None
}

// IsMultipath reports whether d is an NVMe disk that the kernel reaches through paths of its own, even if there is only one.
// Neither mechanism can be set for such a disk.
func (d Disk) IsMultipath() bool { return d.Queues == 0 && strings.HasPrefix(d.Name, "nvme") }

// defaultScheduler returns the scheduler that the kernel gives the disk at boot.
//
// Source: elevator_get_default in the kernel's block/elevator.c.
func (d Disk) defaultScheduler() string {
	if d.Queues == 1 {
		return "mq-deadline"
	}
	return "none"
}

// change is what Enable has done to a disk since the machine booted.
type change struct {
	Mechanism Mechanism `json:"mechanism"`
	Undone    bool      `json:"undone,omitempty"`  // by Restore
	Pending   bool      `json:"pending,omitempty"` // Enable has begun the change, and may have been killed before or after making it
}

// choose returns the mechanism to switch on for a disk that has none. If the disk must stay unchanged, choose returns
// None and the reason. The earlier argument is the zero value if Enable has not changed the disk. The rule argument
// names the file in which the operator selects schedulers, and is empty if there is none.
func choose(d Disk, earlier change, rule string) (m Mechanism, why string) {
	switch {
	case d.IsMultipath():
		return None, "the kernel uses NVMe multipath for it"
	case d.Queues == 0:
		return None, "the kernel can't schedule its requests"
	case earlier.Mechanism != None && !earlier.Undone && !earlier.Pending:
		return None, "the operator has switched " + string(earlier.Mechanism) + " off again"
	case d.CostQoS != "" && earlier.Mechanism != IOCost:
		return None, "the operator has switched io.cost off"
	case rule != "":
		return None, "the operator chooses schedulers in " + rule
	case d.Scheduler != d.defaultScheduler():
		return None, "the operator or the distribution has chosen the scheduler " + d.Scheduler
	case strings.HasPrefix(d.Name, "nvme"):
		return IOCost, ""
	}
	return BFQ, ""
}
