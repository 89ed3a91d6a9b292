package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/services"
	"mezzo/api/views"
	"mezzo/client"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

const removeMachineLong = `Remove a machine that will not return: its agent, its master's vote in the replicated log,
and its certificates. The command first shows the volumes and tasks that are lost with it,
and asks. It deletes no data. Only admins may use it.

It refuses a machine that answers. To retire one, drain it and switch it off first. It waits
until the agent is UNREACHABLE. After an interruption, repeat the command.

MACHINE is a host name, an IP address, the address of a master, or the whole ID of an agent.`

// removeMachineCommand returns `mezzo agents rm`.
func removeMachineCommand(d Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rm MACHINE", Short: "Remove a dead machine for good, with its master and its certificates", Long: removeMachineLong,
		Example: `  mezzo agents rm host3
  mezzo agents rm 10.0.0.3:5050 --yes   # also a machine that had only a master`,
		Args:              argCount("MACHINE: `mezzo agents` lists them", 1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	yes := cmd.Flags().Bool("yes", false, "don't ask; without this flag and without a terminal, the command only shows what it would remove")
	keepMaster := cmd.Flags().Bool("keep-master", false, "remove only the agent, because the machine stays a master")
	return operatorCommand(d, cmd, func(ctx context.Context, op *operator, o *options, args []string) error {
		m := remover{d: d, op: op, ref: args[0], keepMaster: *keepMaster}
		r, err := m.prepare(ctx)
		if err != nil {
			return explainNoQuorum(err)
		}
		if !r.isEmpty() {
			shown := d.Stdout
			if o.json() {
				shown = d.Stderr
			}
			r.print(shown, d.Now())
			if !*yes {
				err = m.confirm(ctx, r)
			}
			if err == nil {
				err = m.remove(ctx, r)
			}
		}
		r.Removed = err == nil
		if o.json() {
			return errors.Join(err, op.printAny(r))
		}
		if r.Removed {
			fmt.Fprintf(d.Stdout, "%s is removed.\n", oneLine(r.Machine))
			r.printNextSteps(d.Stdout)
		}
		return err
	})
}

// remover removes one machine.
type remover struct {
	d          Deps
	op         *operator
	ref        string // names the machine
	keepMaster bool
}

// explainNoQuorum extends the error for a cluster without a leader: it explains why that prevents a removal.
func explainNoQuorum(err error) error {
	if e, ok := errors.AsType[*client.NoLeaderError](err); ok && e.Search != nil && e.Search.Up > 0 {
		return fmt.Errorf("%w. A removal needs a quorum; if too many masters are lost for good, see `mezzo replog recover --help`", err)
	}
	return err
}

// prepare returns the removal of the machine once its agents are unreachable. The result is empty if the machine is already removed.
func (m *remover) prepare(ctx context.Context) (*removal, error) {
	me, err := view[views.Caller](ctx, m.op, "me", nil)
	if err != nil {
		return nil, err
	}
	if me.Level != "" && me.Level != "admin" {
		return nil, fmt.Errorf("only an admin may remove a machine, and %s has the access level %s", me.Principal, me.Level)
	}
	notice := remindAfter(0, m.op.progress)
	for {
		var r *removal
		err := untilLossIsNoticed(ctx, m.op, m.ref, func() (unnoticed bool, err error) {
			r, err = m.inspect(ctx)
			_, unnoticed = errors.AsType[hearsayError](err)
			return unnoticed, err
		})
		if err != nil {
			return nil, err
		}
		if len(r.awaited) == 0 {
			return r, m.addLosses(ctx, r)
		}
		notice.remind("%s is %s; waiting until it returns, or until the leader marks it unreachable",
			oneLine(r.awaited[0].Host), r.awaited[0].State)
		if err := pause.For(ctx, maxPollInterval); err != nil {
			return nil, err
		}
	}
}

// untilLossIsNoticed repeats try while it reports that a machine is silent, but still counts as connected. The leader needs some
// seconds to notice that a machine was switched off. After op.leaderTimeout it returns the last error, because the machine
// may be out of reach only for this command.
func untilLossIsNoticed(ctx context.Context, op *operator, machine string, try func() (unnoticed bool, err error)) error {
	notice := remindAfter(0, op.progress)
	for deadline := time.Now().Add(op.leaderTimeout); ; {
		unnoticed, err := try()
		if !unnoticed || time.Now().After(deadline) {
			return err
		}
		notice.remind("%s does not answer; waiting until the leader notices that", oneLine(machine))
		if err := pause.For(ctx, maxPollInterval); err != nil {
			return err
		}
	}
}

// hearsayError refuses to remove a machine that the leader still reports as alive, although this command can't reach it.
type hearsayError struct{ error }

// inspect returns the agents, masters and certificates that the cluster still lists for the machine. It fails if the
// machine answers, or if the other masters would have no quorum.
func (m *remover) inspect(ctx context.Context) (*removal, error) {
	all, err := m.readMembers(ctx)
	if err != nil {
		return nil, err
	}
	r := all.find(m.ref, m.keepMaster)
	if r.isEmpty() && !r.revoked {
		return nil, fmt.Errorf("machine %q: no such machine; `mezzo agents` and `mezzo replog status` list them", m.ref)
	}
	if err := m.checkSilent(ctx, r, all); err != nil {
		return nil, err
	}
	if n, silent := r.remainingVoters(); n < len(r.voters) && n-len(silent) <= n/2 {
		return nil, fmt.Errorf("without %s there would be no quorum, because only %d of the other %d voters answer; start them first",
			m.ref, n-len(silent), n)
	}
	return r, nil
}

func (m *remover) readMembers(ctx context.Context) (*members, error) {
	authority, err := m.op.get(ctx, master.Call_GET_AUTHORITY)
	if err != nil && client.StatusOf(err) != http.StatusBadRequest { // an open cluster has no authority
		return nil, err
	}
	var replicas []logReplica
	if err := m.op.client.Do(ctx, client.Request{Path: "/log/status"}, &replicas); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(replicas, func(x logReplica) bool { return x.Role == "leads" }) {
		return nil, errors.New("no master leads the replicated log, and a removal needs a quorum; check `mezzo replog status`, and try again")
	}
	agents, err := readList[views.Agent](ctx, m.op, "agents", nil, everything)
	if err != nil {
		return nil, err
	}
	return &members{agents.Items, replicas, authority.GetGetAuthority().GetMachines()}, nil
}

// checkSilent returns an error if a daemon of the machine answers the leader or this command. The command's own check catches
// a machine that is only cut off from the masters.
func (m *remover) checkSilent(ctx context.Context, r *removal, all *members) error {
	const retire = "To retire a machine, drain it, stop its daemons, and repeat this command"
	var addresses []string // of the agents, and then of the masters
	var alive []bool
	for _, a := range r.Agents {
		addresses = append(addresses, cmp.Or(a.Address, a.LastAddress))
		alive = append(alive, isConnected(&a))
	}
	for _, address := range r.Masters {
		addresses = append(addresses, address)
		alive = append(alive, all.answers(address))
	}
	reached := make([]bool, len(addresses))
	inParallel(len(addresses), func(i int) {
		reached[i] = answers(ctx, addresses[i])
		alive[i] = alive[i] || reached[i]
	})
	var err error
	switch i := slices.Index(alive, true); {
	case i >= len(r.Agents):
		err = fmt.Errorf("%s is not dead: its master answers at %s. %s%s", m.ref, addresses[i], retire,
			orEmpty(len(r.Agents) > 0, ". To remove only its agent, add --keep-master"))
	case i >= 0:
		err = fmt.Errorf("%s is not dead: its agent answers at %s. %s", m.ref, addresses[i], retire)
	case r.hasReported(m.d.Now()):
		return fmt.Errorf("%s may be alive: it used its certificate %s; try again in a minute", m.ref, ago(m.d.Now(), r.seen))
	}
	if err != nil && !slices.Contains(reached, true) {
		return hearsayError{err}
	}
	return err
}

// answers reports whether a server at an address responds to a request, even with a refusal. It sends no login.
func answers(ctx context.Context, address string) bool {
	if address == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	anonymous := &http.Client{Transport: liveness.Transport(nil)}
	defer anonymous.CloseIdleConnections()
	_, _, err := client.Daemon{Addr: address, HTTP: anonymous}.Read(ctx, client.Request{Path: "/health", MaxBytes: 4096})
	return err == nil || client.StatusOf(err) != 0
}

// addLosses sets the volumes, the tasks and the snapshots of r. A volume may name an earlier ID of its agent, so its host counts too.
func (m *remover) addLosses(ctx context.Context, r *removal) error {
	volumes, err := readList[views.Volume](ctx, m.op, "volumes", url.Values{"state": {string(views.VolumeLost)}}, everything)
	if err != nil {
		return err
	}
	warnIncomplete(m.op.progress, volumes.Incomplete)
	for _, v := range volumes.Items {
		hasIt := func(a views.Agent) bool { return a.ID == v.Agent || a.Host == v.Host }
		if slices.ContainsFunc(r.Agents, hasIt) || strings.EqualFold(v.Host, m.ref) {
			r.Volumes = append(r.Volumes, v)
		}
	}
	for _, a := range r.Agents {
		tasks, err := activeTasks(ctx, m.op, "agent", a.ID, everything)
		if err != nil {
			return err
		}
		r.Tasks = append(r.Tasks, tasks.Items...)
	}
	status, err := m.op.services().Status(ctx, services.Scope{Team: services.AllTeams})
	if warnIfIncomplete(m.op, err) != nil {
		return err
	}
	for _, p := range status.Projects {
		r.addTasksOf(&p)
	}
	return m.addSnapshots(ctx, r)
}

func (m *remover) addSnapshots(ctx context.Context, r *removal) error {
	all, err := m.op.services().Volumes(ctx, services.Scope{Team: services.AllTeams})
	if warnIfIncomplete(m.op, err) != nil {
		return err
	}
	for _, v := range all.Volumes {
		last := v.Protection.Last
		storesIt := func(a views.Agent) bool { return a.ID == last.Store.Agent || a.Host == last.Store.Host }
		if last != nil && slices.ContainsFunc(r.Agents, storesIt) {
			r.Snapshots = append(r.Snapshots, v)
		}
	}
	return nil
}

// confirm asks the user, and then checks that the machine has not returned meanwhile.
func (m *remover) confirm(ctx context.Context, shown *removal) error {
	if m.d.Keyboard == nil {
		return fmt.Errorf("nothing has changed; to remove %s, add --yes", m.ref)
	}
	if err := askYes(ctx, m.d, "Remove "+m.ref+"?"); err != nil {
		return err
	}
	current, err := m.inspect(ctx)
	if err == nil && !current.equal(shown) {
		return fmt.Errorf("the state of %s has changed meanwhile, so nothing was removed; repeat the command", m.ref)
	}
	return err
}

// remove makes the changes. It removes the vote first, because the masters refuse that if it would cost them their quorum. It
// removes the agent last, because a repeated command needs the agent's address to find the other parts.
func (m *remover) remove(ctx context.Context, r *removal) error {
	failed := func(step string, err error) error {
		return fmt.Errorf("%s: %w; repeat the command to finish the removal", step, err)
	}
	for _, address := range r.Masters {
		request := client.Request{Method: http.MethodPost, Path: "/log/members", Query: url.Values{"remove": {address}}}
		if _, err := m.op.client.Read(ctx, request); err != nil {
			return failed("remove the master at "+address, err)
		}
	}
	for _, id := range r.Certificates {
		call := &master.Call{Type: master.Call_REVOKE_MACHINE.Enum(), RevokeMachine: &master.Call_RevokeMachine{Machine: &id}}
		if _, err := m.op.call(ctx, call); err != nil {
			return failed("revoke the certificate "+id, err)
		}
	}
	for _, a := range r.Agents {
		gone := &master.Call_MarkAgentGone{AgentId: &v1.AgentID{Value: &a.ID}}
		if _, err := m.op.call(ctx, &master.Call{Type: master.Call_MARK_AGENT_GONE.Enum(), MarkAgentGone: gone}); err != nil {
			return failed("remove the agent "+a.ID, err)
		}
	}
	return nil
}
