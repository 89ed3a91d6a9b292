package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/cli/compose"
)

// reportCheck prints the outcome of a file's keys, and fails if one is refused. Unless full, it prints only those.
func reportCheck(d Deps, r *compose.Result, full, asJSON bool) error {
	refused := r.Count(compose.Refused)
	switch {
	case asJSON:
		for i := range r.Notes {
			r.Notes[i].Message = maskNote(r, r.Notes[i].Key, r.Notes[i].Message)
		}
		e := json.NewEncoder(d.Stdout)
		e.SetIndent("", "  ")
		e.SetEscapeHTML(false)
		err := e.Encode(struct {
			Project  string `json:"project"`
			Admitted bool   `json:"admitted"`
			*compose.Result
		}{r.Project.Name, refused == 0, r})
		if err != nil {
			return err
		}
	case full:
		for _, outcome := range []compose.Outcome{compose.Honoured, compose.Adapted, compose.Differs, compose.Refused} {
			printNotes(d.Stdout, r, outcome)
		}
		if len(r.Inactive) > 0 {
			fmt.Fprintf(d.Stdout, "Not in an active profile, and not checked: %s\n\n", oneLine(strings.Join(r.Inactive, ", ")))
		}
	default:
		printNotes(d.Stderr, r, compose.Refused)
	}
	files := strings.Join(r.Files, ", ")
	if refused > 0 {
		return fmt.Errorf("%s: %s to fix; nothing has changed", files, counted(refused, "problem"))
	}
	if asJSON {
		return nil
	}
	count := counted(len(r.Project.Services), "service")
	_, err := fmt.Fprintf(d.Stdout, "%s: project %s, %s, nothing refused.\n", files, r.Project.Name, count)
	return err
}

func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// printNotes prints the notes with one outcome under a heading, if there are any. A note that several services
// share takes one line, and so do all keys of a service that need no explanation.
func printNotes(w io.Writer, r *compose.Result, outcome compose.Outcome) {
	type line struct {
		services, keys []string
		message        string
	}
	var lines []line
	for _, n := range r.Notes {
		if n.Outcome != outcome {
			continue
		}
		i := slices.IndexFunc(lines, func(l line) bool {
			return l.message == n.Message && (n.Message == "" && l.services[0] == n.Service || n.Message != "" && l.keys[0] == n.Key)
		})
		switch {
		case i < 0:
			lines = append(lines, line{[]string{n.Service}, []string{n.Key}, n.Message})
		case n.Message == "":
			lines[i].keys = append(lines[i].keys, n.Key)
		default:
			lines[i].services = append(lines[i].services, n.Service)
		}
	}
	if len(lines) == 0 {
		return
	}
	var rows [][2]string
	for _, l := range lines {
		who := strings.Join(l.services, ", ")
		if len(l.services) > 1 && len(who) > 24 {
			who = counted(len(l.services), "service")
		}
		text := strings.TrimSuffix(strings.Join(l.keys, ", ")+": "+maskNote(r, l.keys[0], l.message), ": ")
		rows = append(rows, [2]string{oneLine(cmp.Or(who, "-")), oneLine(text)})
	}
	heading := strings.ToUpper(string(outcome[:1])) + string(outcome[1:])
	if outcome == compose.Differs {
		heading += " from Docker Compose (see docs/reference/compose.md)"
	}
	fmt.Fprintf(w, "%s:\n%s\n", heading, indented(rows))
}

// printDifferences prints how the services that the plan creates differ from Docker Compose.
func printDifferences(w io.Writer, file *compose.Result, plan *services.Plan) {
	changed := *file
	changed.Notes = slices.DeleteFunc(slices.Clone(file.Notes), func(n compose.Note) bool {
		return !slices.ContainsFunc(plan.Changes, func(c services.Change) bool {
			return c.Service == n.Service && c.Action == services.Create
		})
	})
	printNotes(w, &changed, compose.Differs)
}

// indented returns two aligned columns, indented by two spaces.
func indented(rows [][2]string) string {
	width := 0
	for _, row := range rows {
		width = max(width, columns(row[0]))
	}
	var b strings.Builder
	for _, row := range rows {
		fmt.Fprintf(&b, "  %s%s%s\n", row[0], strings.Repeat(" ", width-columns(row[0])+2), row[1])
	}
	return b.String()
}

// annotatePlan adds what only the client knows: it masks passwords, and warns about edits that have no effect.
func annotatePlan(plan *services.Plan, file *compose.Result) {
	for _, c := range plan.Changes {
		for i, d := range c.Differences {
			masked := &c.Differences[i]
			masked.New = maskNote(file, d.Field, d.New)
			masked.Old = maskNote(file, d.Field, d.Old)
			if masked.New != d.New && d.Old != "" {
				masked.Old = "***" // it may have an earlier password, which the file does not know
			}
			if s := file.Project.Service(c.Service); s != nil {
				for _, m := range s.Task.Mounts {
					if m.Kind == spec.VolumeMount && d.Field == "mounts."+m.Target+".bundle" && d.New != "" {
						plan.Warnings = append(plan.Warnings, fmt.Sprintf(
							"the local files for %s of %s have changed, but its volume is filled only once; mount them with :ro to roll out edits",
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
		if c.Action == services.Update || c.Action == services.Resize {
			action += fmt.Sprintf(" to version %d", c.Version)
		}
		rows = append(rows, [2]string{signs[c.Action] + " " + oneLine(c.Service), action})
		var secrets []string // the server knows only that at least one of them differs
		for _, d := range c.Differences {
			if strings.HasPrefix(d.Old, "(secret") && strings.HasPrefix(d.New, "(secret") {
				secrets = append(secrets, oneLine(d.Field))
			} else {
				rows = append(rows, [2]string{"", "  " + differenceText(d)})
			}
		}
		if len(secrets) > 0 {
			rows = append(rows, [2]string{"", "  a secret value has changed, among " + abridged(secrets, 4)})
		}
		for _, note := range c.Notes {
			rows = append(rows, [2]string{"", "  " + oneLine(note)})
		}
	}
	for _, d := range plan.Snapshots {
		switch name := "snapshots of " + oneLine(d.Field); {
		case d.Old == "":
			rows = append(rows, [2]string{"+ " + name, oneLine(d.New)})
		case d.New == "":
			rows = append(rows, [2]string{"- " + name, "the file no longer asks for them; the existing ones stay"})
		default:
			rows = append(rows, [2]string{"~ " + name, oneLine(d.Old + " -> " + d.New)})
		}
	}
	switch {
	case len(rows) == 0:
		fmt.Fprintf(w, "Plan for %s in team %s: no changes.\n", plan.Project, plan.Team)
	case unchanged > 0:
		fmt.Fprintf(w, "Plan for %s in team %s (%d unchanged):\n%s", plan.Project, plan.Team, unchanged, indented(rows))
	default:
		fmt.Fprintf(w, "Plan for %s in team %s:\n%s", plan.Project, plan.Team, indented(rows))
	}
	for _, note := range plan.Notes {
		fmt.Fprintf(w, "Note: %s\n", oneLine(note))
	}
	for _, warning := range plan.Warnings {
		fmt.Fprintf(w, "Warning: %s\n", oneLine(warning))
	}
}

func differenceText(d services.Difference) string {
	if name, isBundle := strings.CutSuffix(d.Field, ".bundle"); isBundle && d.Old != "" && d.New != "" {
		return oneLine(name + ": the files have changed")
	}
	if d.Old == d.New || strings.HasPrefix(d.Old, "sha256:") && d.New != "" {
		return oneLine(d.Field + ": changed")
	}
	return oneLine(d.Field + ": " + cmp.Or(d.Old, "(none)") + " -> " + cmp.Or(d.New, "(none)"))
}

// maskNote returns a text about a key of the file, or about a field of a service, without the file's passwords.
func maskNote(r *compose.Result, key, text string) string {
	if first, _, _ := strings.Cut(key, "."); first == "image" || first == "volumes" || first == "mounts" {
		return r.MaskNames(text)
	}
	return r.Mask(text)
}
