package checker

// exposure is how much of the promise to visitors a fault leaves. The zero value promises nothing.
type exposure int

const (
	noMachine   exposure = iota // a machine has failed
	someMachine                 // a daemon has been down
	allMachines
)

// checkVisitors checks the requests that visitors send at any time, during updates and faults. What is promised depends on the worst
// fault since the last successful update began. One user deploys the site.
func checkVisitors(history []Event, report reportFunc) {
	var (
		now      = allMachines // what the present fault leaves
		pending  exposure      // since the last Deploying
		promised exposure      // since the Deploying of the last Renewed
		round    exposure      // for the requests that are under way
		breaking bool          // a release that answers with 500 is being submitted
		user     string
	)
	for _, e := range history {
		if e.Kind == Browsing {
			user = e.User
		}
	}
	for i, e := range history {
		switch {
		case e.Kind == MachineFails:
			now = noMachine
		case e.Kind == DaemonFails:
			now = someMachine
		case e.Kind == Recovered:
			now = allMachines
		case e.User != user:
		case e.Kind == Deploying:
			pending = now
		case e.Kind == Renewed:
			promised = max(promised, pending)
		case e.Kind == Breaking || e.Kind == Returned:
			breaking = e.Kind == Breaking
		case e.Kind == Browsing:
			round = promised
		case e.Kind != Browsed:
		case round == allMachines && e.Output != "", round == someMachine && e.Count == 0:
			report(i, "visitors of %s have lost requests: %s", e.Name, e.Output)
		}
		pending, promised = min(pending, now), min(promised, now)
		if breaking && promised < allMachines { // The leader may be unable to ask the old replicas.
			promised = noMachine
		}
		round = min(round, promised)
	}
}
