package checker

// What happens on a cluster whose queue is full of preemptible jobs that never end.
const (
	// Alive says that Task, a program with a Name, runs on Machine and has a size of Count units. Each program repeats it.
	Alive Kind = "alive"
	// Needed says that Count programs with a Name must run, for the reason in Text. They fit beside the tasks that are not preemptible.
	// If Machine is set, that machine is lost or drained, and its programs don't count.
	Needed Kind = "needed"
	// Waited says that the user has stopped waiting for the programs of their last Needed event. Output has mezzo's explanation.
	Waited Kind = "waited"
)

// Running returns the last Alive event of each program in a part of a history, by its Task.
func Running(history []Event) map[string]Event {
	tasks := map[string]Event{}
	for _, e := range history {
		if e.Kind == Alive {
			tasks[e.Task] = e
		}
	}
	return tasks
}

// Missing returns how many programs have not run in a part of a history that begins with their Needed event.
func Missing(history []Event) int {
	need := history[0]
	missing := need.Count
	for _, e := range Running(history) {
		if e.Name == need.Name && (need.Machine == "" || e.Machine != need.Machine) {
			missing--
		}
	}
	return max(missing, 0)
}

// checkCapacity checks that the needed programs start. The preemptible jobs never end, so a task that waits for them waits forever,
// and the check needs no clock.
func checkCapacity(history []Event, report reportFunc) {
	needed := map[string]int{} // by user: the index of their last Needed event
	for i, e := range history {
		switch e.Kind {
		case Needed:
			needed[e.User] = i
		case Waited:
			since := history[needed[e.User]:i]
			if missing := Missing(since); missing > 0 {
				report(i, "%d of %d tasks wait behind preemptible jobs after %s:\n%s", missing, since[0].Count, since[0].Text, e.Output)
			}
		default:
		}
	}
}
