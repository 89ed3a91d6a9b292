package snapshots

import (
	"cmp"
	"slices"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
)

// Retention keeps a damaged snapshot for keepDamagedFor, so that users notice it, and normally no more than
// keptDamaged of them for each volume. See retain for the exceptions.
const (
	keepDamagedFor = 7 * 24 * time.Hour
	keptDamaged    = 5
)

// kept applies a retention rule to the times of snapshots, which must be sorted newest first. Element i of the
// result is true if the snapshot at times[i] is kept. The newest snapshot is always kept.
//
// For example, "24h" keeps the last snapshot of each of the 24 most recent hours that contain a snapshot. Days,
// weeks and months work the same way, in UTC. Periods without a snapshot don't count, so an outage of any
// length expires nothing, and each new snapshot pushes out at most one old snapshot for each unit.
func kept(keep spec.Keep, times []time.Time) []bool {
	result := make([]bool, len(times))
	for _, unit := range []struct {
		count  int
		period func(i int, t time.Time) int
	}{
		{max(keep.Last, 1), func(i int, _ time.Time) int { return i }},
		{keep.Hours, func(_ int, t time.Time) int { return int(t.Unix() / 3600) }},
		{keep.Days, func(_ int, t time.Time) int { return t.Year()*1000 + t.YearDay() }},
		{keep.Weeks, func(_ int, t time.Time) int { year, week := t.ISOWeek(); return year*100 + week }},
		{keep.Months, func(_ int, t time.Time) int { return t.Year()*100 + int(t.Month()) }},
	} {
		last, left := -1, unit.count
		for i := 0; i < len(times) && left > 0; i++ {
			if period := unit.period(i, times[i].UTC()); period != last {
				result[i] = true
				last = period
				left--
			}
		}
	}
	return result
}

// retention is what decides which snapshots catalog.retain keeps.
type retention struct {
	keep      string
	every     spec.Duration
	byDefault bool
}

// retain applies the retention rule of a policy: it marks the good, scheduled snapshots that the rule does not
// keep for deletion, and expires damaged ones. Whatever the rule says, it keeps snapshots that await
// verification, and three good snapshots that the volume descends from, which are often the same one: the
// newest, the newest on another machine, and the newest on another machine that can be reached.
//
// The default policy leaves the snapshots of earlier policies alone, because nobody has agreed to their deletion.
func (cat *catalog) retain(v *volume) {
	p := *v.policy
	if v.byDefault() && cat.controller.scarce() {
		p.Keep = scarceKeep
	}
	applied := retention{p.Keep, p.Every, v.byDefault()}
	keep, err := spec.ParseKeep(p.Keep)
	if cat.retained == applied || err != nil { // Only a later release stores a rule that we can't parse.
		return
	}
	governed := func(e *entry) bool { return scheduled(e) && (e.Default || !v.byDefault()) }
	good := cat.all(func(e *entry) bool { return governed(e) && e.State == api.Good })
	// The snapshots that only record restores don't count until the schedule has continued. Otherwise a user
	// who tries one snapshot after another would push out the older snapshots.
	for len(good) > 1 && good[1].Sequence < good[0].Fork.To {
		good = good[1:]
	}
	times := make([]time.Time, len(good))
	for i, e := range good {
		times[i] = cmp.Or(e.Dated, e.Taken)
	}
	// Snapshots on the volume's own machine must not push out the last snapshot elsewhere, even while the store
	// of that snapshot does not answer.
	elsewhere := cat.first(func(e *entry) bool {
		return cat.ancestor(e) && e.State == api.Good && !sameMachine(cat.repository(e.Store).Store, v)
	})
	safe := cat.first(func(e *entry) bool { return cat.ancestor(e) && e.State == api.Good && cat.safe(e) })
	parent := cat.first(func(e *entry) bool { return cat.ancestor(e) && e.State == api.Good })
	for i, stays := range kept(keep, times) {
		e := good[i]
		needed := e == parent || e == elsewhere || e == safe || e.Check
		if !stays && !needed {
			cat.markDeleting(e)
		}
	}
	// Most files of a damaged snapshot may still be readable with kopia, so it expires only once a newer good
	// snapshot exists. Snapshots taken after the damage was found are deleted anyway if there are too many.
	for i, e := range cat.all(func(e *entry) bool { return governed(e) && e.State == api.Damaged }) {
		replaced := safe != nil && safe.Sequence > e.Sequence
		expired := replaced && cat.now().Sub(e.Verified) > keepDamagedFor
		surplus := i >= keptDamaged && (replaced || e.Taken.After(cat.damagedSince(e)))
		if expired || surplus {
			cat.markDeleting(e)
		}
	}
	cat.retained = applied
	if !v.byDefault() && (cat.Keep != p.Keep || cat.Every != p.Every) {
		cat.Keep, cat.Every = p.Keep, p.Every
		cat.save()
	}
}

// scheduled reports whether retention may delete a snapshot. It reads entry.Former, so catalog.settle must have
// run.
func scheduled(e *entry) bool { return !e.Manual && !e.Former && !e.Spared && !e.Unproven }

// spare exempts the catalog's existing scheduled snapshots from retention, or ends that exemption. It is needed
// after a restore of the masters: the policy in the backup may keep fewer snapshots than a policy that a user
// set after the backup.
func (cat *catalog) spare(spared bool) {
	for _, e := range cat.entries {
		if e.Spared != spared && !e.Manual && !e.Default && wanted(e) {
			e.Spared = spared
			cat.saveEntry(e)
		}
	}
}

// released returns the catalogs whose spared snapshots become subject to retention again, because the command
// confirms their policy.
func (c *Controller) released(cmd api.SnapshotCommand) (all []*catalog) {
	for _, name := range sorted.Keys(c.catalogs) {
		cat := c.catalogs[name]
		named := cmd.Verb != api.Unprotect && slices.Contains(cmd.Volumes, name)
		byDefault := cmd.Verb == api.Protect && cmd.All && cat.Policy == nil && c.rules.match(c.cluster.CurrentName(name)) == nil
		if (named || byDefault) && slices.ContainsFunc(cat.entries, func(e *entry) bool { return e.Spared }) {
			all = append(all, cat)
		}
	}
	return all
}

// series is one term of a retention rule: count snapshots that are spacing apart. For example, "24h" is 24
// snapshots an hour apart, if the schedule is at least hourly.
type series struct {
	count   int
	spacing time.Duration
}

func (s series) span() time.Duration { return time.Duration(s.count) * s.spacing }

// seriesOf splits a retention rule into one series for each unit, given the snapshot interval every. ok is
// false if keep can't be parsed.
func seriesOf(keep string, every spec.Duration) (all []series, ok bool) {
	const day = 24 * time.Hour
	n, err := spec.ParseKeep(keep)
	all = []series{{n.Last, 0}, {n.Hours, time.Hour}, {n.Days, day}, {n.Weeks, 7 * day}, {n.Months, 31 * day}}
	for i := range all {
		all[i].spacing = max(all[i].spacing, every.D())
	}
	return all, err == nil
}

// shortenedBy reports whether a new rule and interval would delete snapshots sooner than the ones that
// retention last applied. A lower count does, and so can a shorter interval: "30" covers a month with daily
// snapshots, but only half an hour with one snapshot a minute. If the previous rule is unknown, the answer is
// true.
func (cat *catalog) shortenedBy(keep string, every spec.Duration) bool {
	before, known := seriesOf(cat.Keep, cat.Every)
	after, _ := seriesOf(keep, every)
	for i, old := range before {
		replaces := func(s series) bool { return s.spacing <= old.spacing && s.span() >= old.span() }
		if after[i].count < old.count || after[i].span() < old.span() && !slices.ContainsFunc(after, replaces) {
			return true
		}
	}
	return !known
}

// shortened returns the sorted names of the volumes whose snapshots would be deleted sooner if each catalog got
// the policy that next returns for it. Default snapshots don't count, because no user has chosen their retention.
func (c *Controller) shortened(next func(*catalog) *spec.SnapshotPolicy) (names []string) {
	for _, name := range sorted.Keys(c.catalogs) {
		cat := c.catalogs[name]
		now, _ := c.Policy(name)
		p := next(cat)
		changes := isOn(p) && (now == nil || *now != *p)
		mayExpire := func(e *entry) bool { return scheduled(e) && wanted(e) && !e.Default }
		if changes && cat.shortenedBy(p.Keep, p.Every) && slices.ContainsFunc(cat.entries, mayExpire) {
			names = append(names, name)
		}
	}
	return names
}

// damagedSince returns when the first damage in the repository of an entry was found.
func (cat *catalog) damagedSince(e *entry) time.Time {
	since := e.Verified
	for _, other := range cat.entries {
		if other.Store == e.Store && other.State == api.Damaged && other.Verified.Before(since) {
			since = other.Verified
		}
	}
	return since
}

func (cat *catalog) markDeleting(e *entry) {
	e.State, e.Check = api.Deleting, false
	cat.saveEntry(e)
}
