//mezzo:pure file
package health

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/readable"
	"mezzo/api/wire/condition"
	"mezzo/internal/diskspace"
)

// The types of conditions.
const (
	DiskFull       = condition.DiskFull
	DiskFailing    = "DISK_FAILING"
	ContainerdDown = "CONTAINERD_DOWN"
	LaunchFailing  = "LAUNCH_FAILING"
)

// Reading is the state of the machine at one moment.
type Reading struct {
	Disks             []Disk        // those of the work_dir (first) and of containerd
	WriteErr          error         // why the latest write to the work_dir failed; nil if it succeeded
	FrozenTasks       bool          // the agent has frozen tasks that were filling a disk
	ContainerdSilence time.Duration // how long containerd has not answered
	MissingAddress    netip.Addr    // the address in the agent's settings that the machine lacks; otherwise zero
	TrialErr          error         // why the agent's latest trial launch failed, or nil
	ProgramErr        error         // why the operator's health check program last failed; nil if it has passed since
}

// Disk is the file system of a directory that the agent needs.
type Disk struct {
	Dir string
	diskspace.Space
	Reserved bool // FreeBytes leaves out free space that tasks have reserved, which df counts
}

// rules has one entry for each type of condition. fault describes what is wrong, or returns "". Its
// argument sick is true if the agent has the condition already. The text contains no current figures,
// because each change is sent to the master.
var rules = [...]struct {
	name  string
	fault func(r Reading, sick bool) string
}{
	{DiskFull, diskFull},
	{DiskFailing, diskFailing},
	{ContainerdDown, containerdDown},
	{condition.AddressMissing, addressMissing},
	{LaunchFailing, launchFailing},
	{condition.CheckFailing, checkFailing},
}

func diskFull(r Reading, sick bool) string {
	factor := uint64(1)
	if sick {
		factor = diskspace.RoomFactor
	}
	for _, d := range r.Disks {
		bytes, inodes := d.Minimum()
		if d.FreeBytes < factor*bytes {
			text := fmt.Sprintf("the disk of %s is full: delete files until %s are free", d.Dir, readable.Bytes(float64(diskspace.RoomFactor*bytes)))
			if d.Reserved {
				text += ", beyond what tasks have reserved"
			}
			return text
		}
		if d.FreeInodes < factor*inodes {
			return fmt.Sprintf("the disk of %s is full: delete files until %d inodes are free", d.Dir, diskspace.RoomFactor*inodes)
		}
	}
	if diskspace.IsFull(r.WriteErr) {
		return fmt.Sprintf("the disk of the work_dir is full: delete files, or raise its quota (%v)", r.WriteErr)
	}
	if r.FrozenTasks {
		return "a disk is nearly full, and tasks are frozen: delete files, or kill those tasks"
	}
	return ""
}

func diskFailing(r Reading, _ bool) string {
	for _, d := range r.Disks {
		if d.ReadOnly {
			return fmt.Sprintf("the disk of %s is read-only: look for the cause in the kernel's log", d.Dir)
		}
	}
	if r.WriteErr != nil && !diskspace.IsFull(r.WriteErr) {
		return fmt.Sprintf("the disk of the work_dir can't be written: look for the cause in the kernel's log (%v)", r.WriteErr)
	}
	return ""
}

// maxSilence allows for a restart of containerd, which can take 10 s on a loaded machine.
const maxSilence = 20 * time.Second

func containerdDown(r Reading, _ bool) string {
	if r.ContainerdSilence >= maxSilence {
		return "containerd does not answer: restart it; tasks survive that"
	}
	return ""
}

func addressMissing(r Reading, _ bool) string {
	if r.MissingAddress.IsValid() {
		return fmt.Sprintf("the agent's settings name the address %s, which its machine does not have: bring that network interface up, "+
			"or repeat `sudo mezzo join` there with another --address, or with --address=auto", r.MissingAddress)
	}
	return ""
}

// launchFailing quotes the first line of the trial's error. Further lines are about the cleanup.
//
//mezzo:readstext only to shorten a message
func launchFailing(r Reading, _ bool) string {
	if r.TrialErr != nil {
		cause, _, _ := strings.Cut(errs.Text(r.TrialErr), "\n")
		return "the agent can't start even its own test container; run `sudo mezzo doctor` there: " + cause
	}
	return ""
}

func checkFailing(r Reading, _ bool) string {
	if r.ProgramErr != nil {
		return r.ProgramErr.Error()
	}
	return ""
}
