package clusterspec

import (
	"maps"
	"slices"

	"go.yaml.in/yaml/v4"

	"mezzo/access"
	"mezzo/api/mezzo/accounts"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/teams"
)

// RuleKey identifies a rule. A cluster has at most one rule for it, which allows or denies.
type RuleKey struct {
	Principal string
	Action    access.Action
	Object    string // empty: all objects
}

// Rule is a rule that `mezzo acl allow` or `mezzo acl deny` would add.
type Rule struct {
	Line  int
	Allow bool
	Force bool // its principal need not be an account
}

func (k RuleKey) order(allow bool) access.Order {
	return access.Order{Principal: k.Principal, Action: k.Action, Object: k.Object, Allow: allow}
}

// verb returns the word of the API and of the file for what r does.
func (r *Rule) verb() string {
	if r.Allow {
		return accounts.Allow
	}
	return accounts.Deny
}

// sortedRules returns the keys of some rules by principal, action and object.
func sortedRules(rules map[RuleKey]*Rule) []RuleKey {
	return slices.SortedFunc(maps.Keys(rules), func(a, b RuleKey) int {
		return slices.Compare([]string{a.Principal, string(a.Action), a.Object}, []string{b.Principal, string(b.Action), b.Object})
	})
}

func (p *parser) permissions(n *yaml.Node) {
	for _, item := range p.items(n) {
		var allowed, denied, action string
		var force bool
		objects, before := map[string]int{"": item.Line}, len(p.problems)
		p.fields(item, fields{
			"allow": p.textInto(&allowed), "deny": p.textInto(&denied), "action": p.textInto(&action), "force": p.flagInto(&force),
			"objects": func(n *yaml.Node) {
				if objects = p.names(n); len(objects) == 0 && len(p.problems) == before {
					p.fail(n.Line, "the list of objects is empty; a rule without the key objects is about all of them")
				}
			},
		})
		switch {
		case len(p.problems) > before:
		case (allowed == "") == (denied == "") || action == "":
			p.fail(item.Line, "a rule has either allow or deny, and an action, as in {allow: ann, action: use_host, objects: [files]}")
		default:
			for object, line := range objects {
				p.addRule(RuleKey{allowed + denied, access.Action(action), object}, &Rule{Line: line, Allow: allowed != "", Force: force})
			}
		}
	}
}

func (p *parser) addRule(key RuleKey, r *Rule) {
	p.check(r.Line, key.order(r.Allow).Check())
	if first := p.c.Rules[key]; first != nil {
		p.fail(r.Line, "line %d already has the rule `%s`", first.Line, key.order(first.Allow))
	}
	p.c.Rules[key] = r
}

func (w *writer) permissions() *yaml.Node {
	type line struct { // the rules that differ only in their objects
		principal, verb, action string
		isForAll, force         bool
	}
	var lines []line
	objects := map[line][]string{}
	for _, key := range sortedRules(w.Rules) {
		if slices.ContainsFunc(key.teams(), func(team string) bool { return w.Teams[team] == nil }) { // left over from a removed team
			continue
		}
		force := key.needsAccount() && (w.Accounts[key.Principal] == nil || !w.Accounts[key.Principal].Local)
		l := line{key.Principal, w.Rules[key].verb(), string(key.Action), key.Object == "", force}
		if objects[l] == nil {
			lines = append(lines, l)
		}
		objects[l] = append(objects[l], key.Object)
	}
	all := &yaml.Node{Kind: yaml.SequenceNode}
	for _, l := range lines {
		n := put(put(inline(mapping()), l.verb, text(l.principal)), "action", text(l.action))
		if !l.isForAll {
			put(n, "objects", list(objects[l]))
		}
		putFlag(n, "force", l.force)
		all.Content = append(all.Content, n)
	}
	return all
}

// needsAccount reports whether only a local account can be the principal of a rule, apart from root on a master.
func (k RuleKey) needsAccount() bool {
	return k.Principal != access.Everyone && teams.Of(k.Principal) == "" && !maySignOn(k.Principal)
}

func (k RuleKey) teams() []string { return k.order(false).Teams() }

// ruleAfter returns the rule that the cluster has for a key after the plan, or nil.
func (p *planner) ruleAfter(key RuleKey) *Rule {
	if want := p.want.Rules[key]; want != nil || p.prune {
		return want
	}
	return p.have.Rules[key]
}

func (p *planner) permissions() {
	for _, key := range sortedRules(p.want.Rules) {
		want := p.want.Rules[key]
		p.checkRule(key, want)
		switch have := p.have.Rules[key]; {
		case have == nil:
			p.changeRule(p.change(Create, "permission", key.order(want.Allow).String()), key, want.verb(), want.Allow)
		case have.Allow != want.Allow:
			c := p.change(Update, "permission", key.order(want.Allow).String(), have.verb()+" -> "+want.verb())
			p.changeRule(c, key, want.verb(), want.Allow)
		}
	}
	isGone := func(team string) bool { return p.have.Teams[team] == nil && p.want.Teams[team] == nil }
	for _, key := range sortedRules(p.have.Rules) {
		// The rules of a team that was removed earlier have no effect, and no file can list them.
		isLeftOver := slices.ContainsFunc(key.teams(), isGone)
		have := p.have.Rules[key]
		if name := key.order(have.Allow).String(); p.want.Rules[key] == nil && !isLeftOver && p.prunes("permissions", "the rule `"+name+"`") {
			p.changeRule(p.change(Remove, "permission", name), key, accounts.Remove, !have.Allow)
		}
	}
}

// checkRule refuses a rule with a name that will not exist, because a mistyped denial would deny nothing.
func (p *planner) checkRule(key RuleKey, r *Rule) {
	for _, team := range key.teams() {
		if !p.teamRemains(team) {
			p.refuse(r.Line, failure.NotFound, "there is no team %.80q: list it under teams", team)
		}
	}
	if key.needsAccount() && !p.accountAfter(key.Principal).Local && !r.Force {
		p.refuseName(r.Line, failure.NotFound.Errorf("there is no account %.80q: list it under accounts", key.Principal))
	}
}

// lateActions are those that the steps for webhooks and backups need.
var lateActions = []access.Action{access.ViewServices, access.ManageServices, access.ManageAuthority}

// changeRule adds the step for one rule. grants says that the step can only let callers do more.
func (p *planner) changeRule(c *Change, key RuleKey, do string, grants bool) {
	change := &accounts.RuleChange{Do: do, Principal: key.Principal, Action: string(key.Action)}
	if key.Object != "" {
		change.Objects = []string{key.Object}
	}
	when, line := revoke, 0
	if want := p.want.Rules[key]; want != nil {
		line = want.Line
	}
	account := p.changes[[2]string{"account", key.Principal}]
	mayHitCaller := slices.Contains([]string{access.Everyone, p.have.Caller.Principal, p.have.Caller.LocalUser}, key.Principal)
	switch {
	case do == accounts.Remove && grants && account != nil && account.Action == Remove:
		when = forgetDenials
	case grants:
		when = grantRules
	case account != nil && account.Action == Create:
		when = restrictNew
	case mayHitCaller && slices.Contains(lateActions, key.Action):
		when = restrictCaller
	}
	p.step(when, c, line, Step{Rule: change})
}

// Batched returns fewer steps with the same effect, by joining neighbours that differ only in the object of a rule. Each request
// makes the masters store and send all accounts and rules.
func Batched(steps []Step) (fewer []Step) {
	const maxObjects = 100 // as many as the leader accepts, in a body that is small enough
	for _, s := range steps {
		if last := len(fewer) - 1; last >= 0 && differInObjects(fewer[last].Rule, s.Rule) && len(fewer[last].Rule.Objects) < maxObjects {
			joined := *fewer[last].Rule
			joined.Objects = slices.Concat(joined.Objects, s.Rule.Objects)
			fewer[last].Rule = &joined
		} else {
			fewer = append(fewer, s)
		}
	}
	return fewer
}

// differInObjects reports whether two changes, which may be nil, do the same for named objects.
func differInObjects(a, b *accounts.RuleChange) bool {
	if a == nil || b == nil || len(a.Objects) == 0 || len(b.Objects) == 0 {
		return false
	}
	return a.Do == b.Do && a.Principal == b.Principal && a.Action == b.Action
}
