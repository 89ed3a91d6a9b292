package sim

// This file checks that a volume has one name for users. The ledger and the disks have only the names of directories.

import (
	"cmp"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core"
)

// storedName returns the name of the directory that a name of a volume leads to.
func storedName(c *core.Core, name string) string { return c.ResolveAll([]string{name})[0] }

// withStoredNames gives the volumes of some transfers the names of their directories.
func withStoredNames(c *core.Core, all []api.Transfer) []api.Transfer {
	for _, t := range all {
		for i := range t.Volumes {
			t.Volumes[i].Name = storedName(c, t.Volumes[i].Name)
		}
	}
	return all
}

// checkListedNames checks that the list shows each volume of an accepted file under the name that the file has.
func (w *world) checkListedNames(c *core.Core, p *spec.Project) {
	for _, v := range c.Volumes("") {
		for _, declared := range p.Volumes {
			if name := spec.ForSlot(declared.Name, 1); storedName(c, name) == cmp.Or(v.StoredName, v.Name) && name != v.Name {
				w.fail(WrongData, "a new file gets the data of %s under the name %s", v.Name, name)
			}
		}
	}
}

// useFormerNames tries each name that a database's file has had, and that the list no longer shows. The user takes such a name for free,
// so no command with it may reach data: neither a removal, nor the restore of a copy.
func useFormerNames(w *world, a arguments) {
	w.user.try(a.step.String(), func(c *core.Core) error {
		listed, stored := c.Volumes(""), w.volumeName(a.word(0))
		database, seat, _ := strings.Cut(a.word(0), ".")
		for y := w.file.layouts[database]; y != nil; y = y.before {
			name := y.project + "_" + y.volume
			if y.kind == ownKind {
				name += "_" + seat
			}
			if y.kind == anonymousKind || slices.ContainsFunc(listed, func(v api.Volume) bool { return v.Name == name }) {
				continue
			}
			removal := api.Command{Scope: api.Scope{Project: c.ProjectOf(name)}, Verb: api.RemoveVolume, Volume: name, Force: true}
			if _, err := c.PlanCommand(removal); err == nil {
				w.fail(Lost, "the removal of %s, which is not listed, would delete the data in %s", name, storedName(c, name))
			}
			req := api.TransferRequest{Kind: api.Restore, Volume: c.CurrentName(stored), As: name, Replace: true, DryRun: true}
			if _, err := c.StartTransfers(w.nowOf(c), req, author.Name, anyVolume); err == nil && c.HasVolume(name) {
				w.fail(Lost, "a copy with the name %s, which is not listed, would replace the data in %s", name, storedName(c, name))
			}
		}
		return nil
	})
}
