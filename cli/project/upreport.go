package project

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/compose"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// annotatePlan adds what only the client knows: it masks passwords, and warns about edits that have no effect.
func annotatePlan(plan *services.Plan, file *compose.Result) {
	for _, c := range plan.Changes {
		for i, d := range c.Differences {
			if d.Old == services.SecretValue && (d.New == services.SecretChanged || d.New == services.SecretUnsure) {
				continue // A password such as "secret" must not mask these words.
			}
			masked := &c.Differences[i]
			masked.New = cmdutil.MaskNote(file, d.Field, d.New)
			switch {
			case d.Old == services.SecretValue:
			case masked.New != d.New && d.Old != "":
				masked.Old = "***" // it may have an earlier password, which the file does not know
			default:
				masked.Old = cmdutil.MaskNote(file, d.Field, d.Old)
			}
			if s := file.Project.Service(c.Service); s != nil {
				for _, m := range s.Task.Mounts {
					if m.Kind == spec.VolumeMount && d.Field == "mounts."+m.Target+".bundle" && d.New == "" {
						plan.Warnings = append(plan.Warnings, fmt.Sprintf(
							"the local directory for %s of %s has no files to upload any more, so its volume stays as it is",
							m.Target, c.Service))
					}
				}
			}
		}
	}
}

// printPlan prints one line for each service that changes, with its differences and notes below it.
func printPlan(w io.Writer, plan *services.Plan) {
	signs := map[services.Action]string{
		services.Create: "+", services.Update: "~", services.Resize: "~", services.Adjust: "~", services.Remove: "-",
		services.StopTasks: "-", services.StartTasks: "+",
	}
	var rows [][2]string
	unchanged := 0
	for _, c := range plan.Changes {
		if c.Action == services.Unchanged {
			unchanged++
			continue
		}
		action := string(c.Action)
		if c.Release != 0 && (c.Action == services.Update || c.Action == services.Resize) {
			action += fmt.Sprintf(" to release %d", c.Release)
		}
		if c.Kind != "" && (c.Action == services.Create || c.Kind.MayMigrate()) {
			action += " (" + output.OneLine(string(c.Kind)) + ")"
		}
		rows = append(rows, [2]string{signs[c.Action] + " " + output.OneLine(c.Service), action})
		var secrets []string // the server knows only that at least one of them differs
		for _, d := range c.Differences {
			if d.Old == services.SecretValue && d.New == services.SecretUnsure {
				secrets = append(secrets, output.OneLine(d.Field))
			} else {
				rows = append(rows, [2]string{"", "  " + differenceText(d)})
			}
		}
		if len(secrets) > 0 {
			rows = append(rows, [2]string{"", "  a secret value has changed, among " + output.Abridged(secrets, 4)})
		}
		if c.Action == services.StopTasks { // Docker would keep them.
			rows = append(rows, [2]string{"", "  discards its files outside of volumes"})
		}
		for _, note := range c.Notes {
			rows = append(rows, [2]string{"", "  " + output.OneLine(note)})
		}
	}
	for _, d := range plan.Snapshots {
		switch name := "snapshots of " + output.OneLine(d.Field); {
		case d.Old == "":
			rows = append(rows, [2]string{"+ " + name, output.OneLine(d.New)})
		case d.New == "":
			rows = append(rows, [2]string{"- " + name, "the default applies again; the existing ones are kept"})
		default:
			rows = append(rows, [2]string{"~ " + name, output.OneLine(d.Old + " -> " + d.New)})
		}
	}
	switch {
	case len(rows) == 0:
		fmt.Fprintf(w, "Plan for %s in team %s: no changes.\n", plan.Project, plan.Team)
	case unchanged > 0:
		fmt.Fprintf(w, "Plan for %s in team %s (%d unchanged):\n%s", plan.Project, plan.Team, unchanged, output.Indented(rows))
	default:
		fmt.Fprintf(w, "Plan for %s in team %s:\n%s", plan.Project, plan.Team, output.Indented(rows))
	}
	for _, note := range plan.Notes {
		fmt.Fprintf(w, "Note: %s\n", output.OneLine(note))
	}
	for _, warning := range plan.Warnings {
		fmt.Fprintf(w, "Warning: %s\n", output.OneLine(warning))
	}
}

func differenceText(d services.Difference) string {
	if name, isBundle := strings.CutSuffix(d.Field, ".bundle"); isBundle && d.Old != "" && d.New != "" {
		return output.OneLine(name + ": the files have changed")
	}
	if d.New == services.SecretChanged {
		return output.OneLine(d.Field + ": the secret has another value")
	}
	if d.Old == d.New || d.Field == "sources" || strings.HasPrefix(d.Old, "sha256:") && d.New != "" {
		return output.OneLine(d.Field + ": changed")
	}
	return output.OneLine(d.Field + ": " + cmp.Or(d.Old, "(none)") + " -> " + cmp.Or(d.New, "(none)"))
}
