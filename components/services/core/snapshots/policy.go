package snapshots

import (
	"maps"
	"slices"
	"strings"

	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/internal/sorted"
)

// MaxRules limits the policies that the files of one team may have.
const MaxRules = 10_000

// anonymousMark begins the key of the rule for a service's anonymous volumes. No volume can have such a name, so no other
// service can replace that rule.
const anonymousMark = "anonymous/"

// rule is a policy from a project's file. Its key is the name of a volume, a name with spec.SlotPlaceholder, or anonymousMark
// and the spec.AnonymousStem of a service.
type rule struct {
	Project string              `json:"project"`
	Service string              `json:"service,omitempty"` // set if the policy is that of a service, and not of the volume
	Policy  spec.SnapshotPolicy `json:"policy"`
}

// ruleSet finds the rule of a volume.
type ruleSet struct {
	byKey    map[string]*rule
	patterns []string // the keys with spec.SlotPlaceholder, sorted
}

// put adds or replaces a rule, or removes it if r is nil.
func (x *ruleSet) put(key string, r *rule) {
	at, listed := slices.BinarySearch(x.patterns, key)
	if r == nil {
		delete(x.byKey, key)
		if listed {
			x.patterns = slices.Delete(x.patterns, at, at+1)
		}
		return
	}
	x.byKey[key] = r
	if !listed && spec.PerReplica(key) {
		x.patterns = slices.Insert(x.patterns, at, key)
	}
}

// match returns the rule of a volume, or nil.
func (x *ruleSet) match(volume string) *rule {
	if r := x.byKey[volume]; r != nil {
		return r
	}
	if stem, _ := spec.AnonymousOwner(volume); stem != "" {
		return x.byKey[anonymousMark+stem]
	}
	for _, pattern := range x.patterns {
		if spec.SlotOf(pattern, volume) > 0 {
			return x.byKey[pattern]
		}
	}
	return nil
}

func (k *Controller) setRule(key string, r *rule) {
	k.rules.put(key, r)
	if r == nil {
		k.cluster.Save(Prefix+"rule/"+key, nil)
	} else {
		k.cluster.Save(Prefix+"rule/"+key, r)
	}
	k.hurry()
}

func (k *Controller) setDefault(p *spec.SnapshotPolicy) {
	if p != nil {
		k.cluster.Save(defaultKey, p)
	} else if k.fallback != nil {
		k.cluster.Save(defaultKey, nil)
	}
	k.fallback = p
	k.hurry()
}

// Policy returns the policy that a command, a file or the team gives to a volume, or nil. The caller must not change it.
func (k *Controller) Policy(volume string) (*spec.SnapshotPolicy, api.PolicySource) {
	var own *spec.SnapshotPolicy
	if b := k.catalogs[volume]; b != nil {
		own = b.Policy
	}
	return winner(own, k.rules.match(volume), k.fallback)
}

// winner returns the policy in force, given those of a command, a file and the team. Each may be nil.
func winner(own *spec.SnapshotPolicy, r *rule, fallback *spec.SnapshotPolicy) (*spec.SnapshotPolicy, api.PolicySource) {
	switch {
	case own != nil:
		return own, api.FromCommand
	case r != nil:
		return &r.Policy, api.FromFile
	case fallback != nil:
		return fallback, api.FromTeam
	}
	return nil, ""
}

// FilePlan is what a project's file changes in the policies.
type FilePlan struct {
	Differences []api.Difference
	Warnings    []string
	Rules       int    // how many the team has afterwards
	Apply       func() // nil if nothing changes

	changes map[string]*rule // by key; nil removes a rule
}

// ShortenedByFile returns the volumes that would lose snapshots sooner with the policies in a submitted project.
func (k *Controller) ShortenedByFile(p *spec.Project) []string {
	rules := ruleSet{byKey: maps.Clone(k.rules.byKey), patterns: slices.Clone(k.rules.patterns)}
	for key, r := range k.PlanFile(p).changes {
		rules.put(key, r)
	}
	return k.shortened(func(b *catalog) *spec.SnapshotPolicy {
		next, _ := winner(b.Policy, rules.match(b.name), k.fallback)
		return next
	})
}

// PlanFile compares the policies in a submitted project with those in force. It leaves alone the volumes that the
// project's services don't mount, and those to which another project or a service outside the submission gives a policy.
func (k *Controller) PlanFile(p *spec.Project) FilePlan {
	wanted, titles := rulesOf(p)
	plan, changes := FilePlan{Rules: len(k.rules.byKey)}, map[string]*rule{}
	for _, key := range sorted.Keys(wanted) {
		old, next := k.rules.byKey[key], wanted[key]
		foreign := old != nil && (old.Project != p.Name || old.Service != "" && p.Service(old.Service) == nil)
		if foreign && k.cluster.HasService(old.Project, old.Service) && (next == nil || next.Service != "") {
			continue
		}
		if old == nil && next == nil || old != nil && next != nil && *old == *next {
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
	plan.Warnings, plan.changes = k.overridden(wanted), changes
	if len(changes) > 0 {
		plan.Apply = func() {
			for _, key := range sorted.Keys(changes) {
				k.setRule(key, changes[key])
			}
		}
	}
	return plan
}

// rulesOf returns the rule, or nil, for each key that a project's services use, and the names under which a plan shows the keys.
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
			if next := s.Snapshots; next != nil && (r == nil || !next.Off && (r.Policy.Off || next.Every < r.Policy.Every)) {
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

// overridden returns a warning for each volume whose policy in a file has no effect, because a command has set another.
func (k *Controller) overridden(rules map[string]*rule) (warnings []string) {
	const most = 10
	file := ruleSet{byKey: map[string]*rule{}}
	for key, r := range rules {
		file.put(key, r)
	}
	for _, name := range sorted.Keys(k.catalogs) {
		if p := k.catalogs[name].Policy; p != nil && len(warnings) < most {
			if r := file.match(name); r != nil && r.Policy != *p {
				warnings = append(warnings, "a command has set the snapshots of "+name+" ("+p.Describe()+"), and that wins over the file; "+
					"to follow the file, run `mezzo volumes protect --reset "+name+"`")
			}
		}
	}
	return warnings
}

// dropRules removes the rules that match no volume, and never will.
func (k *Controller) dropRules(s *clusterView) {
	for _, key := range sorted.Keys(k.rules.byKey) {
		r := k.rules.byKey[key]
		future := spec.PerReplica(key) || strings.HasPrefix(key, anonymousMark)
		if !s.ruled[r] && (!future || !k.cluster.HasService(r.Project, r.Service)) {
			k.rules.put(key, nil)
			k.cluster.Save(Prefix+"rule/"+key, nil)
		}
	}
}
