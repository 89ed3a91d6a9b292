package views

import (
	"cmp"
	"fmt"
	"strings"

	"mezzo/api/mezzo/services"
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
)

// maxUsers is how many services, runs, names, claims and writers a volume lists. Each takes several times the bytes of its mount.
const maxUsers = 100

// volumeOf converts the volume of a project or a run.
func volumeOf(v *services.Volume) api.Volume {
	out := api.Volume{
		ID: strings.Join([]string{v.Team, v.Project, v.Name}, "/"), Name: v.Name, State: api.VolumeUnused,
		Project: v.Project, Team: v.Team, Role: v.Team, Agent: v.AgentID, Host: v.Host, UsedBy: []api.Ref{}, Pinned: v.Pinned,
		Data: api.VolumeData(v.Data), Directory: readable.Cut(v.Directory, maxMessageBytes),
		StoredName: v.StoredName, Aliases: v.Aliases[:min(len(v.Aliases), maxUsers)], Writers: v.Writers[:min(len(v.Writers), maxUsers)],
	}
	for _, claim := range v.Claims[:min(len(v.Claims), maxUsers)] {
		claim.Target = readable.Cut(claim.Target, maxMessageBytes)
		out.Claims = append(out.Claims, api.VolumeClaim(claim))
	}
	for _, name := range v.UsedBy[:min(len(v.UsedBy), maxUsers)] {
		out.State = api.VolumeInUse
		out.UsedBy = append(out.UsedBy, api.Ref{
			Kind: api.KindService, ID: name, Name: v.Project + "/" + name, Team: v.Team, Project: v.Project,
		})
	}
	for _, id := range v.OneOffs[:min(len(v.OneOffs), maxUsers)] {
		out.State = api.VolumeInUse
		out.UsedBy = append(out.UsedBy, api.Ref{Kind: api.KindTask, ID: id, Name: id, Team: v.Team})
	}
	if v.Lost {
		out.State = api.VolumeLost
	}
	showProtection(&out, &v.Protection)
	if v.UsedBytes != nil {
		out.UsedBytes, out.Measured = new(float64(*v.UsedBytes)), v.Measured
	} else if last := v.Protection.Last; last != nil {
		out.UsedBytes, out.Measured = new(float64(last.Bytes)), last.AsOf()
	}
	if t := v.Transfer; t != nil {
		out.Moving = true
		what := fmt.Sprintf("%s to %s", t.Kind, cmp.Or(t.To, "another agent"))
		out.Activity = progressText(what, cmp.Or(t.Message, string(t.Phase)), t.DoneBytes, t.TotalBytes)
	}
	for _, old := range v.OldCopies {
		out.OldCopies = append(out.OldCopies, copyOf(&old))
	}
	return out
}

func copyOf(old *services.OldCopy) api.OldCopy {
	return api.OldCopy{
		Name: old.Name, Kind: api.CopyKind(old.Kind), Agent: old.AgentID, Host: old.Host,
		Data: api.VolumeData(old.Data), Bytes: float64(old.Bytes), Written: old.Written, SetAside: old.SetAside, Expires: old.Expires,
		Newer: old.Newer, StoredName: old.StoredName,
	}
}

// loneCopyOf converts a copy whose name no volume has. Several agents may have one with the same name.
func loneCopyOf(old *services.OldCopy) api.Volume {
	out := api.Volume{
		ID: strings.Join([]string{old.Team, old.Project, old.Name, old.AgentID}, "/"), Name: old.Name, State: api.VolumeUnclaimed,
		Project: old.Project, Team: old.Team, Role: old.Team, Agent: old.AgentID, Host: old.Host, UsedBy: []api.Ref{},
		Data: api.VolumeData(old.Data), Protection: api.VolumeOff, Copy: new(copyOf(old)),
		StoredName: old.StoredName, Aliases: old.Aliases[:min(len(old.Aliases), maxUsers)],
	}
	if old.Kind == services.Deleted {
		out.State = api.VolumeDeleted
	}
	if old.Bytes > 0 {
		out.UsedBytes = new(float64(old.Bytes))
	}
	return out
}

var protections = map[services.ProtectionState]api.VolumeProtection{
	services.Protected: api.VolumeProtected, services.Pending: api.VolumePending, services.Off: api.VolumeOff,
	services.Overdue: api.VolumeOverdue, services.AtRisk: api.VolumeAtRisk, services.Saved: api.VolumeSaved,
	services.NoMachine: api.VolumeNoMachine, services.NoSpace: api.VolumeNoSpace, services.NoFreezer: api.VolumeNoFreezer,
}

func showProtection(out *api.Volume, p *services.Protection) {
	out.Protection = cmp.Or(protections[p.State], api.VolumeUnknown)
	out.Advice, out.Error = readable.Cut(p.Message, maxMessageBytes), readable.Cut(p.Error, maxMessageBytes)
	out.Schedule = p.Policy.Describe()
	out.ByDefault = p.Source == services.FromDefault
	if p.Last != nil {
		out.Snapshot, out.Store = p.Last.AsOf(), p.Last.Where
		if p.Last.SameMachine && p.State == services.AtRisk {
			out.Protection = api.VolumeOwnMachine
		}
	}
	if a := p.Activity; a != nil {
		out.Activity = progressText(a.Step, a.Phase, a.DoneBytes, a.TotalBytes)
	}
}

// progressText returns a text such as "snapshot: uploading (40%)".
func progressText(what, phase string, done, total int64) string {
	text := readable.Cut(what+": "+cmp.Or(phase, "running"), maxMessageBytes)
	if total > 0 {
		text += " (" + readable.Percent(min(float64(done)/float64(total), 1)) + ")"
	}
	return text
}
