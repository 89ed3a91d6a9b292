package snapshots

import (
	"fmt"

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
			r.Listed, r.Sought, r.Trouble, r.Awaited = false, true, trouble{}, cat.now().Add(searchFor)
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
			if why := cat.whyUnlisted(r); why != "" && len(reasons) < most {
				reasons = append(reasons, why)
			}
		}
	}
	return reasons
}

// WhyUnlisted is like Unlisted for one volume, and returns one reason or "". It ignores a repository on the volume's own machine.
func (c *Controller) WhyUnlisted(volume string) string {
	if cat := c.catalogs[volume]; cat != nil {
		for _, r := range cat.Repositories {
			if why := cat.whyUnlisted(r); why != "" && !sameMachine(r.Store, cat.volume()) {
				return why
			}
		}
	}
	return ""
}

// whyUnlisted returns why the catalog can't list a repository of which it has no snapshot, or "".
func (cat *catalog) whyUnlisted(r *repository) string {
	switch {
	case r.Listed || len(cat.in(r)) > 0:
		return ""
	case r.expected(cat.now()) && !cat.controller.reachable(r.Store):
		return fmt.Sprintf("can't list the snapshots of %s on %s, which does not answer", cat.currentName(), r.Store.Host)
	}
	return r.Trouble.Error
}

// OnlyFound reports whether a name has snapshots, and these masters have never had a volume with that name.
func (c *Controller) OnlyFound(volume string) bool {
	return c.Has(volume) && c.catalogs[volume].Created.IsZero()
}
