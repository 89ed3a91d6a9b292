package reach

import (
	"slices"

	"mezzo/api/mezzo/shares"
)

// forNFS returns rules that decide about the ports of NFS servers, and about no others. An NFS server believes the user ID that a
// client sends, and a task connects from its agent's address. So a task that reaches the server can read all exports as any user.
//
// A rule that opens a whole range, such as `allow 10.0.0.0/8`, leaves these ports closed.
func (r Rules) forNFS() (all []Rule) {
	if r.Open {
		return nil
	}
	for _, closed := range append(slices.Clone(r.NFS), Target{Port: shares.NFSPort}) {
		for _, rule := range r.List {
			elsewhere := closed.Range.IsValid() && rule.Range.IsValid() && !rule.Range.Overlaps(closed.Range)
			isVague := rule.Allow && rule.Port == 0 && !rule.Range.IsSingleIP() && !rule.isEverything()
			if rule.Host || elsewhere || isVague || rule.Port != 0 && rule.Port != closed.Port {
				continue
			}
			if rule.Port = closed.Port; closed.Range.IsValid() {
				rule.Range = closed.Range
			}
			all = append(all, rule)
		}
		all = append(all, Rule{Target: closed})
	}
	return all
}
