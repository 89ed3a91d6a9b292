package output

import (
	"fmt"
	"time"

	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
)

// NotLending is the cell for the idle capacity of an agent that does not lend.
const NotLending = "off"

// CPUsAndMem returns one cell for both amounts, such as "1.5,2GiB", or "0" if both are zero.
func CPUsAndMem(cpus, memBytes float64) string {
	if cpus == 0 && memBytes == 0 {
		return "0"
	}
	return readable.CPUs(cpus) + "," + readable.Bytes(memBytes)
}

// PreemptionsText describes the recent preemptions on some agents, and their cost. It returns "" if there were none.
func PreemptionsText(agents ...views.Agent) string {
	var all views.Preemptions
	for _, a := range agents {
		all.Tasks += a.Preempted.Tasks
		all.CPUSeconds += a.Preempted.CPUSeconds
	}
	if all.Tasks == 0 {
		return ""
	}
	lost := time.Duration(all.CPUSeconds * float64(time.Second)).Round(100 * time.Millisecond)
	return fmt.Sprintf("%s in the last hour cost %v of CPU time; `mezzo team usage` has each day's total",
		Pluralize(all.Tasks, "preemption"), lost)
}
