package roster

import (
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	pb "mezzo/api/wire/registry"
)

// machines indexes the agents that have a certificate.
type machines struct {
	byID, byName map[string][]ids.AgentID  // by machine ID and by host name; the lists are sorted and never empty
	keys         map[ids.AgentID]indexKeys // where each agent is listed
	revoked      map[string]bool           // machine IDs; the authority stores them, not the registry
}

type indexKeys struct{ machine, name string }

// nameOf returns an agent's host name in the form in which DNS compares names.
func nameOf(info *v1.AgentInfo) string {
	return strings.ToLower(strings.TrimSuffix(info.GetHostname(), "."))
}

// update lists agent id as a describes it. A nil a removes it.
func (m *machines) update(id ids.AgentID, a *Agent) {
	var keys indexKeys
	if a != nil && a.Machine != "" {
		keys = indexKeys{a.Machine, nameOf(a.Info)}
	}
	before := m.keys[id]
	if before == keys {
		return
	}
	move(m.byID, id, before.machine, keys.machine)
	move(m.byName, id, before.name, keys.name)
	m.keys[id] = keys
	if keys.machine == "" {
		delete(m.keys, id)
	}
}

// move lists id under another key of an index. The empty key stands for none.
func move(index map[string][]ids.AgentID, id ids.AgentID, from, to string) {
	index[from] = slices.DeleteFunc(index[from], func(other ids.AgentID) bool { return other == id })
	if len(index[from]) == 0 {
		delete(index, from)
	}
	if to != "" {
		i, _ := slices.BinarySearch(index[to], id)
		index[to] = slices.Insert(index[to], i, id)
	}
}

// OfMachine returns the agents, in any state, that registered with a machine's certificate, sorted by ID.
func (r *Roster) OfMachine(machine string) []ids.AgentID {
	return slices.Clone(r.machines.byID[machine])
}

// Revoke records that a machine's certificate was revoked, which frees its host name.
func (r *Roster) Revoke(machine string) { r.machines.revoked[machine] = true }

// IsRevoked reports whether Revoke was called for a machine.
func (r *Roster) IsRevoked(machine string) bool { return r.machines.revoked[machine] }

// CheckName returns an error if a machine may not begin to use the host name in info, because the agent of
// another machine has it, even one that is Away. Agents on one host may share its name if their ports differ.
// isOwnHost reports whether an IP address is that of the machine's host.
//
// Errors: errs.Conflict.
func (r *Roster) CheckName(machine string, info *v1.AgentInfo, isOwnHost func(ip string) bool) (err error) {
	for _, id := range r.machines.byName[nameOf(info)] {
		switch a := r.agents[id]; {
		case a.Machine == machine:
			return nil
		case r.IsRevoked(a.Machine):
		case !isOwnHost(a.IP) || a.Info.GetPort() == info.GetPort():
			err = fmt.Errorf("the name %s is in use by machine %s at %s; if this machine replaces it, run `mezzo admin authority revoke %s`; "+
				"otherwise give this agent another --hostname: %w", a.Info.GetHostname(), a.Machine, a.IP, a.Machine, errs.Conflict)
		}
	}
	return err
}

// SetAttestation replaces the attestation of an agent that is in the roster.
//
// The machine's latest former agent gets the same reservations. An operator may remove the present agent, and the
// masters then judge the machine's next one by the attestations that are left.
func (r *Roster) SetAttestation(id ids.AgentID, l *pb.Dossier) {
	a := r.change(id)
	a.Attestation = l
	var former ids.AgentID
	for _, otherID := range r.machines.byID[a.Machine] {
		other := r.agents[otherID]
		if (other.State == Unreachable || other.State == Away) && other.Attestation != nil && other.Since.After(r.Get(former).Since) {
			former = otherID
		}
	}
	if l != nil && former != "" {
		r.change(former).Attestation = &pb.Dossier{Proofs: r.agents[former].Attestation.GetProofs(), Reserved: l.GetReserved()}
	}
}

// DropAttestations removes the attestations of all agents.
func (r *Roster) DropAttestations() {
	for id, a := range r.agents {
		if a.Attestation != nil {
			r.SetAttestation(id, nil)
		}
	}
}

// KeepMachine adds to the entry of an agent that was just marked gone what identifies its machine, whose
// certificate is still valid. before is the agent's earlier entry.
func (r *Roster) KeepMachine(id ids.AgentID, before Agent) {
	if a := r.agents[id]; a != nil && before.Machine != "" {
		r.Bind(id, before.Machine)
		a.FormerHostname = strings.ToValidUTF8(before.Info.GetHostname(), "?")
	}
}

// ForgetUnreachable removes the unreachable agents of a machine, so that a machine that keeps changing its
// agent's ID does not crowd other machines' agents out of the roster.
func (r *Roster) ForgetUnreachable(machine string, except ids.AgentID) {
	for _, id := range r.OfMachine(machine) {
		if id != except && r.agents[id].State == Unreachable {
			r.Forget(id)
		}
	}
}
