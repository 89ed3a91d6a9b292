package sim

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/ids"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/volumes"
	mastercore "mezzo/master/core"
	"mezzo/orchestrator/core"
)

// replaceInterval is the time between two commands of the operator who replaces a machine.
const replaceInterval = 8 * time.Second

// replacement is an operator who recovers the volumes of a machine that is lost with its disk, and removes its agent.
type replacement struct {
	w        *world
	host     *machine
	agents   []string        // the IDs that the lost agent has had, the latest last
	operator *process        // repeats the recovery until no volume is left on that agent
	removeAt int             // after how many further recoveries it removes the agent
	removed  map[string]bool // the lost volumes that it has tried to remove, because no service needs them
	waited   bool            // its last command has only waited for a survey
}

// diskID returns the ID of the disk that m has now.
func (m *machine) diskID() string { return fmt.Sprint(m.name, "disk", m.disks) }

// isAt reports whether the masters would take the agent of m for that of a place on its host.
func (m *machine) isAt(p volumes.Place) bool {
	return p.Disk == "" || p.Disk == m.diskID()
}

// knowsDisk reports whether the masters can tell the disk of m from a new one. A new leader to which a task reports an
// anonymous volume must first have learned the ID of that disk.
func (w *world) knowsDisk(m *machine) bool {
	justReported := func(one *lineage) bool {
		c := one.founder.container
		return c.host == m && c.anonymous && one.known != 0 && w.elapsed-one.known < 3*time.Second
	}
	return !slices.ContainsFunc(w.ledger.lineages, justReported)
}

// replaceMachine loses a machine for good. After the duration, a new one with an empty disk has its name and its address.
func replaceMachine(w *world, a arguments) {
	hosts := a.hosts(0)
	if len(hosts) != 1 || w.user.isBusy() || hosts[0].disk.agentID == nil || !w.knowsDisk(hosts[0]) {
		return
	}
	m := hosts[0]
	powerOff(w, a)
	r := &replacement{w: w, host: m, agents: m.disk.agents, operator: newProcess(w.clock), removeAt: 1 + w.chance.IntN(5)}
	r.removed = map[string]bool{}
	m.disk = newDisk()
	m.disks++
	w.ledger.giveUpUnreported(m)
	w.user.replacing, w.gangs.excused = r, true
	for _, id := range r.agents {
		w.ledger.destroyed[id] = true
	}
	r.operator.every(replaceInterval, func() {
		if len(w.user.requests) == 0 {
			w.user.try("recover "+m.name, r.recover)
		}
	})
}

// advisedRestore matches the command that a recovery advises if it can't tell which snapshot is right.
var advisedRestore = regexp.MustCompile("`mezzo volumes restore (\\S+) --snapshot (\\S+) --replace`")

// recoverAgent runs `mezzo recover`, and follows its advice.
func (r *replacement) recoverAgent(c *core.Core, id string) error {
	w := r.w
	req := api.TransferRequest{Kind: api.Recover, Agent: id, Off: true}
	plan, err := c.StartTransfers(w.nowOf(c), req, author.Name, anyVolume)
	w.ledger.planned(withStoredNames(c, plan.Transfers), false /* chosenByUser */)
	if req.Empty = r.takesEmpty(plan.Transfers); req.Empty {
		plan, err = c.StartTransfers(w.nowOf(c), req, author.Name, anyVolume)
		w.ledger.plannedEmpty(withStoredNames(c, plan.Transfers))
	}
	for _, t := range plan.Transfers {
		w.logf("user: the recovery of %s is %s: %s", t.Volumes[0].Name, t.Phase, t.Message)
		if advice := advisedRestore.FindStringSubmatch(t.Message); advice != nil && r.removeAt <= 0 {
			restore := api.TransferRequest{Kind: api.Restore, Volume: advice[1], Snapshot: advice[2], Replace: true}
			restored, refusal := c.StartTransfers(w.nowOf(c), restore, author.Name, anyVolume)
			w.ledger.planned(withStoredNames(c, restored.Transfers), true /* chosenByUser */)
			err = errors.Join(err, refusal)
		}
		if r.removeAt <= 0 && strings.Contains(t.Message, "no service needs the data") && !r.removed[t.Volumes[0].Name] {
			r.removed[t.Volumes[0].Name] = true
			removeVolume(w, arguments{w, Step{"remove", t.Volumes[0].Name, "force"}})
		}
	}
	return err
}

// recover recovers the lost agent under each of its IDs, because the new machine has its name.
func (r *replacement) recover(c *core.Core) (err error) {
	w := r.w
	if r.waited = w.backups.restores > 0 && w.survey(c) && !r.waited; r.waited {
		return nil
	}
	for _, id := range r.agents {
		err = errors.Join(err, r.recoverAgent(c, id))
	}
	if r.removeAt--; r.removeAt <= 0 && w.user.replacing == r && w.log.leader != nil { // A deposed leader may still answer.
		w.log.leader.step(mastercore.MarkAgentGone{Agent: ids.AgentID(r.agents[len(r.agents)-1])}, func(error) {
			if w.user.replacing == r {
				w.user.replacing = nil
			}
		})
	}
	isLost := func(v api.Volume) bool { return slices.Contains(r.agents, v.AgentID) }
	r.operator.dead = w.user.replacing != r && !slices.ContainsFunc(c.Volumes(""), isLost)
	return err
}

// survey stands in for the survey before a recovery, with which restored masters find the repositories that their backup lacks. It
// reports whether the recovery must wait for a scan.
func (w *world) survey(c *core.Core) (scans bool) {
	controller := c.Snapshots(w.nowOf(c))
	for _, m := range w.machines {
		var names []string
		for r := range m.disk.repositories {
			if !r.scratch {
				names = append(names, r.volume)
			}
		}
		if slices.Sort(names); w.checks.inTouch(m, time.Second) {
			w.must(controller.Found(volumes.Store{Host: m.name, Port: 5051}, names, false /* again */))
			scans = scans || slices.ContainsFunc(names, controller.Scans)
		}
	}
	return scans
}

// takesEmpty reports whether a plan advises --empty. Unless it says that there is no snapshot, the operator waits for one that exists.
func (r *replacement) takesEmpty(plan []api.Transfer) (advised bool) {
	for _, t := range plan {
		if t.Phase != api.Impossible {
			continue
		}
		isStored := func(v api.TransferVolume) bool {
			return slices.ContainsFunc(r.w.machines, func(m *machine) bool { return len(m.disk.repositories[repository{volume: v.Name}]) > 0 })
		}
		if !strings.HasPrefix(t.Message, "there is no snapshot") && slices.ContainsFunc(t.Volumes, isStored) {
			return false
		}
		advised = advised || strings.Contains(t.Message, "--empty")
	}
	return advised
}
