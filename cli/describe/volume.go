package describe

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/client"
)

// volume describes the volume of the user's team with a name, or a copy that no volume has.
func (x *describer) volume(ctx context.Context, o *cmdutil.Options, name string) error {
	team, err := cmdutil.TeamToList(ctx, x.op, o, false /* all */)
	if err != nil {
		return err
	}
	list, err := cmdutil.ReadList[views.Volume](ctx, x.op, "volumes", team.Query(), client.Everything)
	if err != nil {
		return err
	}
	found := slices.DeleteFunc(slices.Clone(list.Items), func(v views.Volume) bool { return v.Name != name })
	renamed := slices.IndexFunc(list.Items, func(v views.Volume) bool { return v.StoredName != "" && slices.Contains(v.Aliases, name) })
	switch {
	case len(found) == 0 && renamed >= 0:
		return failure.Conflict.Errorf("%s; use that name", services.Renamed(name, list.Items[renamed].Name))
	case len(found) == 0:
		return failure.NotFound.Errorf("volume %q: no such volume. %s", name, cmp.Or(list.Incomplete, "`mezzo volumes` lists them"))
	case team == "" && x.op.ChosenTeam() == "" && found[0].Team != "":
		return resolve.NoTeamError(name)
	case len(found) > 1:
		return failure.Invalid.Errorf("%d volumes are named %q; `mezzo volumes --filter %s -o json` shows all",
			len(found), name, output.ShellWord(name))
	case x.json:
		return x.op.PrintAny(found[0])
	}
	v := found[0]
	var out description
	out.addFact("Volume", v.Name)
	out.addFact("Former names", strings.Join(v.Aliases, ", "))
	out.addFact("Team", v.Team)
	out.addFact("Project", v.Project)
	out.addFact("Directory", v.Directory)
	out.addFact("State", output.StateText(v.State))
	out.addFact("Agent", v.Host)
	if v.UsedBytes != nil {
		out.addFact("Size", readable.Bytes(*v.UsedBytes))
	}
	out.addFact("Data", dataText(v.Data))
	out.addFact("Writers", strings.Join(v.Writers, ", "))
	if v.Copy != nil {
		out.addFact("Kept until", output.OptionalTime(v.Copy.Expires))
	} else {
		out.addFact("Snapshots", strings.TrimSuffix(v.Protection.Words()+": "+v.Advice, ": "))
	}
	out.addFact("Activity", v.Activity)
	var claims, copies strings.Builder
	if len(v.Claims) > 0 {
		t := output.NewTable(&claims, "SERVICE", "FOR", "MOUNT POINT", "ACCESS", "STATE")
		for _, c := range v.Claims {
			replica := output.OrEmpty(c.Replica > 0, fmt.Sprint("replica ", c.Replica))
			holder := cmp.Or(output.OrEmpty(c.Machine, "its machine"), replica, "all replicas")
			t.Row(c.Project+"/"+c.Service, holder, c.Target, cmp.Or(output.OrEmpty(c.Writes, "writes"), "reads"),
				cmp.Or(output.OrEmpty(c.Down, "down"), "up"))
		}
		_ = t.Flush() // a strings.Builder never fails
		out.texts = append(out.texts, [2]string{"Claims", claims.String()})
	}
	if len(v.OldCopies) > 0 {
		t := output.NewTable(&copies, "NAME", "KIND", "HOST", "DATA", "KEPT UNTIL")
		for _, old := range v.OldCopies {
			t.Row(old.Name, old.Words(true /* hasVolume */), old.Host, dataText(old.Data), output.OptionalTime(old.Expires))
		}
		_ = t.Flush() // a strings.Builder never fails
		out.texts = append(out.texts, [2]string{"Copies", copies.String()})
	}
	return out.print(x.d)
}

func dataText(data views.VolumeData) string {
	return output.OrEmpty(data.ID != "", fmt.Sprintf("%s, generation %d", data.ID, data.Generation))
}
