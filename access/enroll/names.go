package enroll

import (
	"context"
	"errors"
	"slices"

	"mezzo/access/authority"
	"mezzo/api/errs"
)

// missingNames returns the machine's names and addresses that its certificate lacks.
func (m *Machine) missingNames() []string {
	names := slices.Clone(m.cfg.Names)
	if m.cfg.Address != nil {
		names = append(names, m.cfg.Address())
	}
	return slices.DeleteFunc(slices.Compact(names), m.Identity().HasName)
}

// updateNames gets a new certificate after the machine's name or address has changed. A renewal adds
// only names that lead to the address that it comes from. For other names the machine joins again, which
// needs a valid token and keeps the machine's ID.
func (m *Machine) updateNames(ctx context.Context) {
	if missing := m.missingNames(); len(missing) == 0 || slices.Equal(missing, m.refused) {
		return
	}
	err := m.obtainCertificate(ctx, "/renew", "", authority.Client(m.Identity, authority.Master))
	if err != nil && !errors.Is(err, errs.Invalid) {
		return // the next refresh tries again
	}
	lacksName := func() bool {
		return slices.ContainsFunc(m.cfg.Names, func(name string) bool { return !m.Identity().HasName(name) })
	}
	if lacksName() {
		ctx, cancel := context.WithTimeout(ctx, maxBackoff) // with the token of a former authority, join never ends
		defer cancel()
		err = m.join(ctx)
	}
	m.refused = m.missingNames()
	if lacksName() {
		m.cfg.Log.Warn("this machine's certificate lacks some of its names, so clients can't use them: restart it with a valid --join=TOKEN",
			"names", m.refused, "err", err)
	}
}
