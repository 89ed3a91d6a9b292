package snapshots

import (
	"maps"
	"slices"
	"strings"

	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/sorted"
)

// MaxRules limits the number of snapshot policies in the files of one team.
const MaxRules = 10_000

// anonymousMark begins the key of the rule for a service's anonymous volumes. It is not valid in a volume name,
// so no other service can replace that rule by mounting a volume with a matching name.
const anonymousMark = "anonymous/"

// rule is a snapshot policy from a project's file. Its key says which volumes it applies to, and is one of: a
// volume name; a pattern with spec.SlotPlaceholder, for per-replica volumes; or anonymousMark followed by a
// service's spec.AnonymousStem.
type rule struct {
	Project string              `json:"project"`
	Service string              `json:"service,omitempty"` // set if the file declares the policy on a service, not on the volume
	Policy  spec.SnapshotPolicy `json:"policy"`
}

// ruleSet contains a team's rules, indexed so that match can find the rule for a volume.
type ruleSet struct {
	byKey    map[string]*rule
	patterns []string // the keys with spec.SlotPlaceholder, sorted
}

// put adds or replaces a rule, or removes it if r is nil.
func (rs *ruleSet) put(key string, r *rule) {
	at, listed := slices.BinarySearch(rs.patterns, key)
	if r == nil {
		delete(rs.byKey, key)
		if listed {
			rs.patterns = slices.Delete(rs.patterns, at, at+1)
		}
		return
	}
	rs.byKey[key] = r
	if !listed && spec.PerReplica(key) {
		rs.patterns = slices.Insert(rs.patterns, at, key)
	}
}

// match returns the rule for the volume with the given current name, or nil. A rule for the exact name wins
// over a pattern.
func (rs *ruleSet) match(volume string) *rule {
	if r := rs.byKey[volume]; r != nil {
		return r
	}
	if stem, _ := spec.AnonymousOwner(volume); stem != "" {
		return rs.byKey[anonymousMark+stem]
	}
	for _, pattern := range rs.patterns {
		if spec.SlotOf(pattern, volume) > 0 {
			return rs.byKey[pattern]
		}
	}
	return nil
}

func (c *Controller) setRule(key string, r *rule) {
	c.rules.put(key, r)
	if r == nil {
		c.cluster.Save(Prefix+"rule/"+key, nil)
	} else {
		c.cluster.Save(Prefix+"rule/"+key, r)
	}
	c.hurry()
}

func (c *Controller) setDefault(p *spec.SnapshotPolicy) {
	if p != nil {
		c.cluster.Save(defaultKey, p)
	} else if c.fallback != nil {
		c.cluster.Save(defaultKey, nil)
	}
	c.fallback = p
	c.hurry()
}

// Policy returns the snapshot policy of a volume and its source, or nil. A command's policy overrides a file's,
// which overrides the team's default. The result does not include a policy that the volume only inherits from
// its group, nor the policy of default snapshots; Protection shows those. The caller must not modify the policy.
func (c *Controller) Policy(volume string) (*spec.SnapshotPolicy, api.PolicySource) {
	var own *spec.SnapshotPolicy
	if cat := c.catalogs[volume]; cat != nil {
		own = cat.Policy
	}
	return winner(own, c.rules.match(c.cluster.CurrentName(volume)), c.fallback)
}

// isOn reports whether a policy has a schedule, and isOff whether it forbids one. Both are false for nil.
func isOn(p *spec.SnapshotPolicy) bool  { return p != nil && !p.Off }
func isOff(p *spec.SnapshotPolicy) bool { return p != nil && p.Off }

// winner returns the policy in force: the command's policy own, or else the file's rule r, or else the team's
// default fallback. Each may be nil.
func winner(own *spec.SnapshotPolicy, r *rule, fallback *spec.SnapshotPolicy) (*spec.SnapshotPolicy, api.PolicySource) {
	switch {
	case own != nil:
		return own, api.FromCommand
	case r != nil:
		return &r.Policy, api.FromFile
	case isOn(fallback):
		return fallback, api.FromTeam
	}
	return nil, ""
}

// FilePlan describes how submitting a project's file would change the snapshot policies.
type FilePlan struct {
	Differences []api.Difference
	Rules       int    // the number of the team's rules afterwards; see MaxRules
	Apply       func() // makes the changes; nil if there are none

	after  ruleSet         // the team's rules afterwards
	resets map[string]bool // the own names of the volumes that lose the policy of a command
}

// ShortenedByFile returns the sorted names of the volumes whose snapshots would be deleted sooner under the
// policies of a submitted project. It changes nothing.
func (c *Controller) ShortenedByFile(p *spec.Project) []string {
	plan := c.PlanFile(p)
	return c.shortened(func(cat *catalog) *spec.SnapshotPolicy {
		own := cat.Policy
		if plan.resets[cat.name] {
			own = nil
		}
		next, _ := winner(own, plan.after.match(cat.currentName()), c.fallback)
		return next
	})
}

// PlanFile compares the snapshot policies of a submitted project with the rules in force. Nothing changes until
// the caller calls the plan's Apply. The plan covers only volumes that the project's services mount. It keeps a
// rule that comes from another project, or from a service outside the submission, unless the file declares a
// policy on the volume itself. Where the file declares a policy, the plan undoes a command that has set another.
func (c *Controller) PlanFile(p *spec.Project) FilePlan {
	wanted, titles := rulesOf(p)
	plan, changes := FilePlan{Rules: len(c.rules.byKey)}, map[string]*rule{}
	for _, key := range sorted.Keys(wanted) {
		old, next := c.rules.byKey[key], wanted[key]
		onVolume := next != nil && next.Service == ""
		if sameRule(old, next) || c.isForeign(old, p) && !onVolume {
			continue
		}
		changes[key] = next
		d := api.Difference{Field: titles[key]}
		if old != nil {
			d.Old = old.Policy.Describe()
			plan.Rules--
		}
		if next != nil {
			d.New = next.Policy.Describe()
			plan.Rules++
		}
		if d.Old != d.New {
			plan.Differences = append(plan.Differences, d)
		}
	}
	plan.after = c.rules
	if len(changes) > 0 {
		plan.after = ruleSet{byKey: maps.Clone(c.rules.byKey), patterns: slices.Clone(c.rules.patterns)}
		for key, r := range changes {
			plan.after.put(key, r)
		}
	}
	c.planResets(&plan, p, wanted)
	if len(changes)+len(plan.resets) > 0 {
		plan.Apply = func() {
			for _, key := range sorted.Keys(changes) {
				c.setRule(key, changes[key])
			}
			for _, name := range sorted.Keys(plan.resets) {
				c.catalogs[name].Policy = nil
				c.catalogs[name].save()
			}
			c.hurry()
		}
	}
	return plan
}

// isForeign reports whether a rule belongs to a project or a service that exists, and is not part of a submission. r may be nil.
func (c *Controller) isForeign(r *rule, p *spec.Project) bool {
	return r != nil && !r.isIn(p) && c.cluster.HasService(r.Project, r.Service)
}

// isIn reports whether a rule comes from a submitted project, and not from a service that the submission leaves out.
func (r *rule) isIn(p *spec.Project) bool {
	return r.Project == p.Name && (r.Service == "" || p.Service(r.Service) != nil)
}

func sameRule(x, y *rule) bool {
	if x == nil || y == nil {
		return x == y
	}
	return *x == *y
}

// rulesOf returns the rule for each key that a project's services use, or nil for a key without a policy. A
// policy on a volume overrides the policies of the services that mount it. titles contains the label under
// which a plan shows each key.
func rulesOf(p *spec.Project) (rules map[string]*rule, titles map[string]string) {
	rules, titles = map[string]*rule{}, map[string]string{}
	for i := range p.Services {
		s := &p.Services[i]
		keys := s.Task.Volumes()
		for _, key := range keys {
			titles[key] = key
		}
		if stem := anonymousMark + spec.AnonymousStem(p.Name, s.Name); s.KeepsVolumes() {
			keys = append(keys, stem)
			titles[stem] = "the anonymous volumes of " + s.Name
		}
		for _, key := range keys {
			r := rules[key]
			if next := s.Snapshots; next != nil && (r == nil || moreFrequent(next, &r.Policy)) {
				r = &rule{Project: p.Name, Service: s.Name, Policy: *next} // Of several services, the most frequent policy wins.
			}
			rules[key] = r
		}
	}
	for _, v := range p.Volumes {
		if _, mounted := rules[v.Name]; mounted && v.Snapshots != nil {
			rules[v.Name] = &rule{Project: p.Name, Policy: *v.Snapshots}
		}
	}
	return rules, titles
}

func moreFrequent(p, than *spec.SnapshotPolicy) bool {
	return !p.Off && (than.Off || p.Every < than.Every)
}

// planResets adds a difference to a plan for each volume that gets a policy from the submitted project, while a command has set
// another one. wanted is the result of rulesOf.
func (c *Controller) planResets(plan *FilePlan, p *spec.Project, wanted map[string]*rule) {
	plan.resets = map[string]bool{}
	submitted := map[*rule]bool{}
	for key := range wanted {
		r := plan.after.byKey[key]
		submitted[r] = r != nil && r.isIn(p)
	}
	for name, cat := range c.catalogs {
		if cat.Policy == nil {
			continue
		}
		if r := plan.after.match(cat.currentName()); submitted[r] && r.Policy != *cat.Policy {
			plan.resets[name] = true
		}
	}
	for _, name := range sorted.Keys(plan.resets) {
		cat := c.catalogs[name]
		d := api.Difference{Field: cat.currentName(), Old: cat.Policy.Describe(), New: plan.after.match(cat.currentName()).Policy.Describe()}
		plan.Differences = append(slices.DeleteFunc(plan.Differences, func(other api.Difference) bool { return other.Field == d.Field }), d)
	}
}

// Overridden returns a warning for each named volume whose policy from a command the next submission of its file will undo.
func (c *Controller) Overridden(names []string) (warnings []string) {
	for _, name := range names {
		cat, shown := c.catalogs[name], c.cluster.CurrentName(name)
		if cat == nil || cat.Policy == nil {
			continue
		}
		if r := c.rules.match(shown); r != nil && r.Policy != *cat.Policy {
			warnings = append(warnings, "the file of "+r.Project+" sets the snapshots of "+shown+" ("+r.Policy.Describe()+"), "+
				"and the next `mezzo up` restores that; change the file to keep your setting")
		}
	}
	return warnings
}

// dropRules removes the rules that match no volume. It keeps a rule for per-replica or anonymous volumes while
// its service or project exists, because a new replica may still create such a volume.
func (c *Controller) dropRules(s *clusterView) {
	for _, key := range sorted.Keys(c.rules.byKey) {
		r := c.rules.byKey[key]
		future := spec.PerReplica(key) || strings.HasPrefix(key, anonymousMark)
		if !s.ruled[r] && (!future || !c.cluster.HasService(r.Project, r.Service)) {
			c.rules.put(key, nil)
			c.cluster.Save(Prefix+"rule/"+key, nil)
		}
	}
}
