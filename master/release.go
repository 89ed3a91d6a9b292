package master

import (
	"cmp"
	"context"
	"strings"

	"mezzo/master/core"
	"mezzo/master/history"
	"mezzo/master/loop"
	"mezzo/master/registry"
	"mezzo/master/upgrade"
)

// IsCurrent is upgrade.Gate.IsCurrent, for Deps.Routes and Deps.Components. It can become true during a term.
func (m *Master) IsCurrent() bool { return m.release.Load().IsCurrent() }

// RequireCurrent is upgrade.Gate.RequireCurrent.
func (m *Master) RequireCurrent(ctx context.Context, feature string) error {
	return m.release.Load().RequireCurrent(ctx, feature)
}

// startsCurrent reports whether the cluster is at this release when term t begins. A new cluster is, so its first leader asks nobody.
// Call it before history.Begin, which records each term.
func startsCurrent(t Term) bool {
	if t.Value(history.Name) != nil {
		return registry.IsCurrent(t.Value(registry.FeaturesName))
	}
	for v := range t.Load() { // The oldest logs don't record their terms.
		if strings.HasPrefix(v.Name, registry.AgentPrefix) {
			return false
		}
	}
	return true
}

// newGate returns the gate of the term whose loop is l.
func (m *Master) newGate(l *loop.Loop, current bool) *upgrade.Gate {
	return upgrade.New(upgrade.Deps{
		Masters: m.masters, TLS: m.deps.MasterTLS,
		CheckAgents: func() (outdated error) {
			err := l.Inspect(loop.OwnAccount, func(c *core.Core) { outdated = c.CheckAgentsUpgraded() })
			return cmp.Or(err, outdated)
		},
		Raise: func() error {
			reply, err := l.Ask(loop.OwnAccount, core.RaiseRelease{})
			return cmp.Or(err, reply.Err)
		},
	}, current)
}
