package snapshots

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// Concerned returns the names of the volumes whose data, tasks or snapshots a command can affect. These are the
// volumes that it names, and all volumes that are snapshotted together with them.
func (c *Controller) Concerned(cmd api.SnapshotCommand) (names []string) {
	s := c.view()
	if cmd.All && len(cmd.Volumes) == 0 {
		return s.names
	}
	seen := map[string]bool{}
	for _, name := range cmd.Volumes {
		if v := s.volumes[name]; v != nil && !seen[name] {
			for _, mate := range v.group {
				seen[mate.Name] = true
				names = append(names, mate.Name)
			}
		} else if v == nil {
			names = append(names, name)
		}
	}
	return names
}

// Command validates a user's command, and applies it. It returns what was done, as a phrase to which the caller
// can append " by USER", such as "snapshot of shop_data requested". The phrase is empty if the command repeats
// a request with the same ID. A command that needs an agent completes later; Catalogue shows its progress. The
// caller must have checked the syntax of the volume names.
//
// Errors: errs.Invalid; errs.NotFound; errs.Conflict; errs.Exhausted. After an error, nothing has changed.
func (c *Controller) Command(cmd api.SnapshotCommand) (done string, err error) {
	c.seen = nil
	switch {
	case cmd.Policy != nil && cmd.Verb != api.Protect:
		return "", fmt.Errorf("only the verb %s takes a policy: %w", api.Protect, errs.Invalid)
	case cmd.ID != "" && !spec.IsID(cmd.ID):
		return "", fmt.Errorf("id: %.130q can't be used; choose up to %d random letters, digits, ., - and _: %w",
			cmd.ID, spec.MaxIDBytes, errs.Invalid)
	}
	switch cmd.Verb {
	case api.Protect, api.Unprotect, api.ResetPolicy:
		if done, err = c.setPolicy(cmd); err == nil {
			for _, cat := range c.released(cmd) {
				cat.spare(false)
			}
		}
	case api.TakeSnapshot, api.VerifySnapshots, api.RemoveSnapshots, api.ScanSnapshots:
		done, err = c.ask(cmd)
	default:
		err = fmt.Errorf("the verb %.40q is unknown; use protect, unprotect, reset, snapshot, verify, remove or scan: %w",
			cmd.Verb, errs.Invalid)
	}
	if done != "" {
		c.hurry()
	}
	return done, err
}

func (c *Controller) noVolume(name string) error {
	return fmt.Errorf("there is no volume %.130q in this team; `mezzo volumes` lists them, and --team names another: %w",
		c.cluster.CurrentName(name), errs.NotFound)
}

// policyOf returns the policy that a command sets, or nil if the command resets one.
func policyOf(cmd api.SnapshotCommand) *spec.SnapshotPolicy {
	if cmd.Verb == api.ResetPolicy {
		return nil
	}
	p := new(*cmp.Or(cmd.Policy, &spec.SnapshotPolicy{Off: cmd.Verb == api.Unprotect}))
	p.SetDefaults()
	return p
}

// policyAfter returns the value that catalog.Policy gets from a command that names the catalog's volume.
func (cat *catalog) policyAfter(cmd api.SnapshotCommand) *spec.SnapshotPolicy {
	p := policyOf(cmd)
	keepsDefault := cmd.Policy == nil || cmd.Policy.Keep == ""
	if isOn(p) && keepsDefault { // The default retention must not delete what an earlier policy kept.
		p.Keep = cmp.Or(cat.Keep, p.Keep)
	}
	return p
}

// ShortenedByCommand returns the sorted names of the volumes whose snapshots would be deleted sooner after a
// command that changes policies. Such a command amounts to a deletion. ShortenedByCommand changes nothing.
func (c *Controller) ShortenedByCommand(cmd api.SnapshotCommand) []string {
	if policyOf(cmd).Check() != nil { // Command refuses it.
		return nil
	}
	names := c.shortened(func(cat *catalog) *spec.SnapshotPolicy {
		own, fallback := cat.Policy, c.fallback
		if cmd.All {
			fallback = policyOf(cmd)
		} else if slices.Contains(cmd.Volumes, cat.name) {
			own = cat.policyAfter(cmd)
		}
		next, _ := winner(own, c.rules.match(cat.currentName()), fallback)
		return next
	})
	for _, cat := range c.released(cmd) {
		names = append(names, cat.name)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// setPolicy handles the verbs protect, unprotect and reset, for the named volumes or for the team's default.
func (c *Controller) setPolicy(cmd api.SnapshotCommand) (done string, err error) {
	p, result := policyOf(cmd), "reset"
	if p != nil {
		result = "set to " + p.Describe()
	}
	if err := p.Check(); err != nil {
		return "", fmt.Errorf("%w: %w", err, errs.Invalid)
	}
	if cmd.All == (len(cmd.Volumes) > 0) {
		return "", fmt.Errorf("name some volumes, or ask for all: %w", errs.Invalid)
	}
	if cmd.All {
		c.setDefault(p)
		c.Retry("")
		return "the team's default for snapshots " + result, nil
	}
	s := c.view()
	for _, name := range cmd.Volumes {
		if c.catalogs[name] == nil && s.volumes[name] == nil {
			return "", c.noVolume(name)
		}
		if c.catalogs[name] == nil && len(c.catalogs)+len(cmd.Volumes) > maxCatalogs {
			return "", errTooManyCatalogs
		}
	}
	var shown []string
	for _, name := range cmd.Volumes {
		cat := c.catalog(name)
		shown = append(shown, cat.currentName())
		cat.Policy = cat.policyAfter(cmd)
		cat.Trouble.Retry = time.Time{} // Retry at once: a longer MaxPause may be the fix.
		cat.save()
	}
	return fmt.Sprintf("snapshots of %.300s %s", strings.Join(shown, ", "), result), nil
}

var errTooManyCatalogs = fmt.Errorf("at most %d volumes of a team can have snapshots; remove those of old volumes with "+
	"`mezzo volumes snapshots rm`: %w", maxCatalogs, errs.Exhausted)

// ask handles the verbs that need an agent: snapshot, scan, verify and remove. It adds a request to the
// volume's catalog, which later sync passes carry out.
func (c *Controller) ask(cmd api.SnapshotCommand) (done string, err error) {
	if cmd.Verb == api.ScanSnapshots && cmd.All {
		return c.checkScanAll(cmd)
	}
	if len(cmd.Volumes) != 1 {
		return "", fmt.Errorf("name exactly one volume: %w", errs.Invalid)
	}
	name := cmd.Volumes[0]
	cat, shown := c.catalogs[name], c.cluster.CurrentName(name)
	switch {
	case cat != nil && slices.ContainsFunc(cat.Requests, func(q *request) bool { return q.ID == cmd.ID }):
		return "", nil
	case c.paused:
		return "", fmt.Errorf("%s: %w", pausedText, errs.Conflict)
	case cat == nil && len(c.catalogs) >= maxCatalogs:
		return "", errTooManyCatalogs
	case cat != nil && len(cat.open("")) >= maxRequests:
		return "", failure.Exhausted.Errorf("%d commands for %s are in progress; wait for them: %w", maxRequests, shown, errs.Conflict)
	}
	switch cmd.Verb {
	case api.TakeSnapshot:
		done, err = "snapshot of "+shown+" requested", c.checkTake(name)
	case api.ScanSnapshots:
		done, err = "scan for snapshots of "+shown+" requested", c.beginScan(name, cmd.Host)
	case api.VerifySnapshots:
		done, err = "verification of snapshots of "+shown+" requested", c.beginVerify(name, cmd)
	default:
		done, err = c.beginRemove(name, cmd)
	}
	if err != nil {
		return "", err
	}
	c.catalog(name).addRequest(cmp.Or(cmd.ID, c.cluster.NewStepID()), cmd.Verb)
	return done, nil
}

// checkTake returns an error if a manual snapshot of the volume can't be taken now.
func (c *Controller) checkTake(name string) error {
	v := c.view().volumes[name]
	if v == nil {
		return c.noVolume(name)
	}
	if why := cmp.Or(c.whyNotNow(name), c.whyNoTake(v.group, true /* manual */, 0)); why != "" {
		return fmt.Errorf("can't take a snapshot of %s: %s: %w", c.cluster.CurrentName(name), why, errs.Conflict)
	}
	return nil
}

// checkScanAll validates a scan for all volumes. The Controller does not start that scan itself: the caller
// asks the stores for their volume names, and passes them to Found.
func (c *Controller) checkScanAll(cmd api.SnapshotCommand) (done string, err error) {
	switch {
	case len(cmd.Volumes) > 0:
		return "", fmt.Errorf("name one volume, or ask for all, but not both: %w", errs.Invalid)
	case c.paused:
		return "", fmt.Errorf("%s: %w", pausedText, errs.Conflict)
	}
	return "scan for the snapshots of all volumes requested", nil
}

// beginScan starts a scan for the snapshots of one volume. If host is not empty, it looks for new repositories
// only on that host.
func (c *Controller) beginScan(name, host string) error {
	fits := func(a Agent) bool { return a.Answers && (host == "" || a.Host == host) }
	if !slices.ContainsFunc(c.view().agents, fits) {
		return failure.Unavailable.Errorf("no agent %.100sanswers; `mezzo agents` lists them: %w", strings.TrimLeft(host+" ", " "), errs.Conflict)
	}
	c.catalog(name).scan(host)
	return nil
}

// selected returns the entries that a command names, or all of them.
func (c *Controller) selected(name string, cmd api.SnapshotCommand) (all []*entry, err error) {
	cat := c.catalogs[name]
	if cat == nil || len(cat.entries) == 0 {
		return nil, c.noSnapshots(name)
	}
	if cmd.All && len(cmd.Snapshots) > 0 {
		return nil, fmt.Errorf("name some snapshots, or ask for all, but not both: %w", errs.Invalid)
	}
	if len(cmd.Snapshots) == 0 {
		return slices.Clone(cat.entries), nil
	}
	for _, id := range cmd.Snapshots {
		e, err := cat.find(id)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(all, e) {
			all = append(all, e)
		}
	}
	return all, nil
}

func (c *Controller) noSnapshots(name string) error {
	return fmt.Errorf("the catalogue has no snapshot of %.130q; `mezzo volumes snapshots` lists the volumes that have some, "+
		"and `mezzo volumes snapshots scan` finds others: %w", c.cluster.CurrentName(name), errs.NotFound)
}

// find returns the entry with the given ID, or else the only entry whose ID begins with id.
func (cat *catalog) find(id string) (*entry, error) {
	if e := cat.entry(id); e != nil {
		return e, nil
	}
	found := cat.all(func(e *entry) bool { return id != "" && strings.HasPrefix(e.ID, id) })
	switch len(found) {
	case 0:
		return nil, fmt.Errorf("%s has no snapshot %.70q; `mezzo volumes snapshots %[1]s` lists them: %[3]w",
			cat.currentName(), id, errs.NotFound)
	case 1:
		return found[0], nil
	}
	return nil, fmt.Errorf("%d snapshots of %s begin with %.70q; give more of the ID: %w", len(found), cat.currentName(), id, errs.Invalid)
}

// beginVerify marks the snapshots that a command selects for verification. By default it selects only the
// newest.
func (c *Controller) beginVerify(name string, cmd api.SnapshotCommand) error {
	entries, err := c.selected(name, cmd)
	if err != nil {
		return err
	}
	cat := c.catalogs[name]
	if entries = slices.DeleteFunc(entries, func(e *entry) bool { return !wanted(e) }); len(entries) == 0 {
		return fmt.Errorf("these snapshots of %s are being deleted: %w", cat.currentName(), errs.Conflict)
	}
	if !cmd.All && len(cmd.Snapshots) == 0 {
		entries = entries[:1]
	}
	for _, e := range entries {
		if store := cat.repository(e.Store).Store; !c.reachable(store) && !cmd.All {
			return fmt.Errorf("snapshot %s is in %s, which can't be reached: %w", short(e.ID), where(store), errs.Conflict)
		}
	}
	for _, e := range entries {
		e.Check = true
		cat.saveEntry(e)
	}
	return nil
}

// beginRemove marks the snapshots that a command selects for deletion. With cmd.Force, it drops the entries of
// snapshots that are unreachable or whose deletion keeps failing, and leaves their data in the store.
func (c *Controller) beginRemove(name string, cmd api.SnapshotCommand) (done string, err error) {
	if !cmd.All && len(cmd.Snapshots) == 0 {
		return "", fmt.Errorf("name some snapshots, or ask for all: %w", errs.Invalid)
	}
	entries, err := c.selected(name, cmd)
	if err != nil {
		return "", err
	}
	cat := c.catalogs[name]
	if c.view().held[name] {
		return "", fmt.Errorf("a move or a restore uses %s; wait until it has ended: %w", cat.currentName(), errs.Conflict)
	}
	for _, e := range entries {
		if !cat.reachable(e) && !cmd.Force {
			return "", fmt.Errorf("snapshot %s is in %s, which can't be reached; add --force to forget it, and leave its data there: %w",
				short(e.ID), where(cat.repository(e.Store).Store), errs.Conflict)
		}
	}
	for _, e := range entries {
		stuck := !wanted(e) && cat.repository(e.Store).Trouble.Count > 0
		if cmd.Force && (!cat.reachable(e) || stuck) {
			cat.dropEntry(e)
			cat.repository(e.Store).Listed = false // see invariant 3
		} else {
			cat.markDeleting(e)
		}
	}
	return fmt.Sprintf("%s of %s removed", snapshotsText(len(entries)), cat.currentName()), nil
}
