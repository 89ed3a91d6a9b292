package access

// MayRepair reports whether c may restart, roll back and recover the services of a team. None of these runs code that the team has not
// deployed, so an operator may do them in every team that it sees.
func (p *Policy) MayRepair(c Caller, team string) bool {
	return p.Allows(c, OnTeam(ManageServices, team)) || p.RepairsOnly(c, team)
}

// RepairsOnly reports whether c may repair the services of a team, but not manage them. A rule that denies ManageServices denies the
// repairs too.
func (p *Policy) RepairsOnly(c Caller, team string) bool {
	if c.Level != Operator || c.Container != nil {
		return false
	}
	d := p.Decide(c, OnTeam(ManageServices, team))
	return !d.Allowed && d.rule == "" && p.Allows(c, OnTeam(ViewServices, team))
}
