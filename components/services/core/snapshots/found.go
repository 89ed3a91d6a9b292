package snapshots

import (
	"mezzo/api/volumes"
	"mezzo/internal/sorted"
)

// Found adds the repositories that a store has for some volumes, which need not exist. The Controller then lists those that it has
// not known or could not open, and with again all of them. Scans reports that until it is done.
//
// Errors: errs.Exhausted if it has had to leave some out.
func (c *Controller) Found(store volumes.Store, names []string, again bool) (err error) {
	for _, name := range names {
		if c.catalogs[name] == nil && len(c.catalogs) >= maxCatalogs {
			err = errTooManyCatalogs
			continue
		}
		cat := c.catalog(name)
		cat.addRepository(store)
		r := cat.repository(keyOf(store))
		if unknown := !r.Listed && len(cat.in(r)) == 0; unknown || again {
			r.Listed, r.Sought, r.Trouble = false, true, trouble{}
			cat.save()
		}
	}
	c.hurry()
	return err
}

// Unlisted returns why the catalogs may lack all snapshots of some repositories, as with a wrong key. It returns the first few reasons.
func (c *Controller) Unlisted() (reasons []string) {
	const most = 5
	for _, name := range sorted.Keys(c.catalogs) {
		cat := c.catalogs[name]
		for _, r := range cat.Repositories {
			if cat.unlisted(r) && len(reasons) < most {
				reasons = append(reasons, r.Trouble.Error)
			}
		}
	}
	return reasons
}

// WhyUnlisted is like Unlisted for one volume, and returns one reason or "". It ignores a repository on the volume's own machine.
func (c *Controller) WhyUnlisted(volume string) string {
	if cat := c.catalogs[volume]; cat != nil {
		for _, r := range cat.Repositories {
			if cat.unlisted(r) && !sameMachine(r.Store, cat.volume()) {
				return r.Trouble.Error
			}
		}
	}
	return ""
}

// unlisted reports whether the catalog has no snapshot of a repository, and has failed to list it.
func (cat *catalog) unlisted(r *repository) bool {
	return !r.Listed && r.Trouble.Error != "" && len(cat.in(r)) == 0
}
