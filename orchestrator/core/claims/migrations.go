package claims

import (
	"maps"

	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/internal/sorted"
	"mezzo/orchestrator/core/state"
)

// askAboutMigrations asks whether to rerun or skip each migration in the file that restored data lacks, because
// the data was saved before the migration ran. It asks even if the file changes the migration's service: a new
// image usually still contains the migration that made the restore necessary.
func (c *Change) askAboutMigrations() {
	if c.Choice.Rerun && c.Choice.Skip {
		c.Refuse(errs.Invalid, "", "pass only one of %s and %s", api.RerunFlag, api.SkipFlag)
	}
	restored := maps.Clone(c.incoming)
	for v := range c.mounts { // The order does not matter.
		if _, replaced := restored[v.Name]; !replaced && v.Restored.Upto != 0 {
			restored[v.Name] = v.Restored
		}
	}
	if len(restored) == 0 {
		return
	}
	c.Rerun, c.Skip = map[string]bool{}, map[string]bool{}
	names := sorted.Keys(restored)
	for _, next := range c.Next {
		if !next.Kind().MayMigrate() {
			continue
		}
		for _, name := range names {
			if c.askAboutMigration(next.Name, name, restored[name]) {
				break
			}
		}
	}
	for _, name := range c.File.Keep {
		if s := c.Store.Service(c.project(), name); s.Exists() && s.WhyUnmigrated() != "" {
			c.Warn("%s; `mezzo up %s` asks whether to rerun or skip it", s.WhyUnmigrated(), name)
		}
	}
}

// askAboutMigration reports whether the restored data of a volume lacks the migration that a service performs.
// If so, it asks, and records the answer in c.Rerun or c.Skip. volume is an own name.
func (c *Change) askAboutMigration(service, volume string, data state.Restored) bool {
	lacks, certain := c.Store.Lacks(data, c.project(), service)
	if former := c.Store.ProjectOf(volume); !lacks && former != c.project() && c.renamed[volume] != "" { // The project is being renamed.
		lacks, certain = c.Store.Lacks(data, former, service)
	}
	if !lacks {
		return false
	}
	q := api.DataQuestion{
		Kind: api.LacksMigration, Service: service, Volume: volume,
		Text:  state.DescribeLack(c.nameAfter(volume), "has", c.project()+"/"+service, certain),
		Rerun: "run " + service + " on that data", Skip: "go on without running " + service,
	}
	switch c.Ask(q) {
	case q.Rerun:
		c.Rerun[service] = true
	case q.Skip:
		c.Skip[service] = true
	}
	return true
}
