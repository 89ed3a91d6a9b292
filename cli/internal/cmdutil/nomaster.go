package cmdutil

import (
	"fmt"
)

// Membership says what the configuration of this machine makes it in a cluster. The zero value is a machine outside any.
type Membership struct {
	MasterUnit string // the systemd unit of its master; empty if it has none
	Masters    string // the masters of its agent, as --master takes them; empty if it has no agent
}

// tasksKeepRunning reassures the user of a cluster whose masters are down.
const tasksKeepRunning = "Tasks keep running without a master, and their ports stay open"

// noMasterAdvice says what to do if all masters refuse connections.
func (o *Operator) noMasterAdvice(asked []string) string {
	var here Membership
	name := o.Logins.Context()
	if o.membership != nil && name == "" && o.Flags.Master == "" {
		here = o.membership()
	}
	switch {
	case name != "":
		return fmt.Sprintf("these are the masters of the context %s. %s. `sudo mezzo doctor` on a master says why it is down; "+
			"if the cluster has other masters now, name one with --master", name, tasksKeepRunning)
	case here.MasterUnit != "":
		return fmt.Sprintf("the master of this machine is not running. %s. Start it with `sudo systemctl start %s`; "+
			"`sudo mezzo doctor` says why it stopped", tasksKeepRunning, here.MasterUnit)
	case here.Masters != "":
		return fmt.Sprintf("this machine is only an agent. Run the command on a master, or log in with `mezzo login --master=%s`. %s",
			here.Masters, tasksKeepRunning)
	case AllLoopback(asked):
		return "start one with `sudo mezzo local` (a trial) or `sudo mezzo init`, or log in to a cluster with `mezzo login --master=HOST`"
	}
	return "check --master and MEZZO_MASTER, and that a master runs there. " + tasksKeepRunning
}
