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
			if !r.Listed && r.Trouble.Error != "" && len(reasons) < most && len(cat.in(r)) == 0 {
				reasons = append(reasons, r.Trouble.Error)
			}
		}
	}
	return reasons
}
