package sim

import (
	"fmt"
	"time"

	api "mezzo/api/mezzo/services"
)

// spoil makes each program that starts on a machine for a time exit with 1 after a moment.
func spoil(w *world, a arguments) { onHosts(func(f *faults) *int { return &f.spoiled })(w, a) }

// failIfSpoiled ends a program that has just started on a spoiled machine.
func (c *container) failIfSpoiled() {
	if w := c.host.w; c.host.faults.spoiled > 0 {
		w.checks.spoiled++
		w.after(c.host.chance.between(10*time.Millisecond, 500*time.Millisecond), func() { c.exit(1) })
	}
}

// runSweep submits an array with a number of elements, which may all run at once.
func runSweep(w *world, a arguments) {
	s := parseService(fmt.Sprint("sweep", w.user.made+1), append([]string{"takes=1s"}, a.step[2:]...), a)
	delete(s.Task.Labels, labelJob) // Its elements share the number of their slot.
	submitOneOff(w, s, api.Terms{Array: a.number(0), Retries: s.Job.Retries, Preemptible: new(false)})
}

// expectSpoiled fails the story unless a spoiled machine has ended some programs, and at most a number of them.
func expectSpoiled(w *world, a arguments) {
	if n := w.checks.spoiled; n == 0 || n > a.number(0) {
		w.fail(BlackHole, "%d programs have failed on spoiled machines; want 1 to %d", n, a.number(0))
	}
}
