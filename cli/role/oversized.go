package role

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// listOversized is `mezzo team usage --oversized`.
func listOversized(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, o *cmdutil.Options) error {
	list, err := op.Services().Oversized(ctx, cmp.Or(o.Team, services.AllTeams))
	switch {
	case cmdutil.WarnIfIncomplete(op, err) != nil:
		return op.Advise(err)
	case o.JSON():
		return op.PrintAny(list)
	}
	if list.TooLittleData > 0 {
		defer op.Progress("%d more have too little data: a service needs 10 minutes of measurements, and a job 5 successful tasks",
			list.TooLittleData)
	}
	if len(list.Oversized) == 0 {
		op.Progress("no service or job is known to reserve far more than it uses")
		return nil
	}
	t := output.NewTable(d.Stdout, "TEAM", "NAME", "MEASURED", "CPUS USED", "PEAK MEM", "FREES PER DAY", "SUGGESTED")
	for _, row := range list.Oversized {
		name, measured := row.Name, "on "+output.Pluralize(row.Days, "day")
		if row.Project != "" {
			name = row.Project + "/" + name
		}
		if row.Runs > 0 {
			measured = output.Pluralize(row.Runs, "run")
		}
		t.Row(row.Team, name, measured,
			readable.CPUs(row.Used.CPUs)+output.OrEmpty(row.Reserved.CPUs > 0, " of "+readable.CPUs(row.Reserved.CPUs)),
			readable.MiB(row.Used.MemMB)+output.OrEmpty(row.Reserved.MemMB > 0, " of "+readable.MiB(row.Reserved.MemMB)),
			hoursText(&row.CPUHoursPerDay)+" CPU-h, "+hoursText(&row.GiBHoursPerDay)+" GiB-h", suggestionText(row))
	}
	defer op.Progress("Pass the flags to `mezzo run`. Put reservations under deploy.resources in the Compose file, and run `mezzo up`.")
	return t.Flush()
}

// suggestionText returns the flags or the Compose keys that apply a suggestion. The flags repeat the old limits, because --cpus and
// --mem would otherwise lower them too.
func suggestionText(row services.Oversized) string {
	to := row.Suggested
	number := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	var flags, keys []string
	if to.CPUs != row.Reserved.CPUs {
		keys = append(keys, `cpus: "`+number(to.CPUs)+`"`)
		flags = append(flags, "--cpus "+number(to.CPUs), "--cpu-limit "+cmp.Or(output.OrEmpty(to.CPULimit > 0, number(to.CPULimit)), "none"))
	}
	if to.MemMB != row.Reserved.MemMB {
		keys = append(keys, "memory: "+number(to.MemMB)+"M")
		flags = append(flags, "--mem "+number(to.MemMB), "--mem-limit "+cmp.Or(output.OrEmpty(to.MemLimitMB > 0, number(to.MemLimitMB)), "none"))
	}
	if row.Project != "" {
		return "reservations: {" + strings.Join(keys, ", ") + "}"
	}
	return strings.Join(flags, " ")
}
