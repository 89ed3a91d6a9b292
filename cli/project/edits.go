package project

import (
	"fmt"
	"io"
	"slices"

	"mezzo/api/reasons"
	"mezzo/api/services"
	"mezzo/cli/internal/output"
	"mezzo/internal/sorted"
)

// warnOfStaleFiles says which edits of local directories a plan has failed to bring. A volume with data stays as it is in each update,
// so that gets a warning only if the plan has created the service or changed the files.
func warnOfStaleFiles(w io.Writer, plan *services.Plan, p *services.Project) {
	if p == nil {
		return
	}
	mounts := map[string][]string{} // by their message, which names the volume
	for _, s := range p.Services {
		i := slices.IndexFunc(plan.Changes, func(c services.Change) bool { return c.Service == s.Name })
		if i < 0 || plan.Changes[i].Action != services.Create && plan.Changes[i].Action != services.Update {
			continue
		}
		c := plan.Changes[i]
		for _, m := range s.StaleMounts {
			edited := slices.ContainsFunc(c.Differences, func(d services.Difference) bool { return d.Field == "mounts."+m.Target+".bundle" })
			if edited || c.Action == services.Create || m.Reason == reasons.VolumeInUse {
				mounts[m.Message] = append(mounts[m.Message], m.Target+" of "+s.Name)
			}
		}
	}
	for _, why := range sorted.Keys(mounts) {
		fmt.Fprintf(w, "Warning: local edits did not arrive in %s\n", output.OneLine(output.Abridged(mounts[why], 5)+": "+why))
	}
}
