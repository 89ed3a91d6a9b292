package core

import (
	"cmp"
	"slices"
	"time"

	"golang.org/x/net/publicsuffix"

	"mezzo/internal/clock"
)

// The budgets stay below the rate limits of Let's Encrypt. docs/guides/https.md#budgets describes them.
const (
	week = 7 * 24 * time.Hour

	// An account may create 300 orders in 3 hours. New names and failing renewals have separate parts of that.
	accountWindow                    = 3 * time.Hour
	maxNewOrders, maxFailingRenewals = 150, 100
	// A name may fail 5 validations in an hour. Retries that the check expects to fail leave two for the time after the correction.
	maxNameOrders, maxHopelessOrders = 5, 3
	// A name may get 5 certificates in a week. Certificates that last six days need two of those for their renewals.
	maxNameCertificates = 3
)

// charge records an order for the budgets. It outlives the site. A renewal that succeeds leaves no charge, because only the lifetime
// of certificates decides how often that happens.
type charge struct {
	Server  string    `json:"server"`
	Host    string    `json:"host"`
	Domain  string    `json:"domain"`
	Team    string    `json:"team"`
	Renewal bool      `json:"renewal,omitempty"`
	Time    time.Time `json:"time"`              // when the leader last worked on the order
	Refused bool      `json:"refused,omitempty"` // the server has certainly issued no certificate
	// Hold is the end of the server's Retry-After. It holds back only this name, because a team can provoke it.
	Hold time.Time `json:"hold,omitzero"`
}

// isNewCertificate reports whether the order may have led to a certificate that is not a renewal.
func (c *charge) isNewCertificate() bool { return !c.Renewal && !c.Refused }

// registeredDomain returns the domain that somebody has bought, such as example.co.uk for shop.example.co.uk.
func registeredDomain(host string) string {
	domain, _ := publicsuffix.EffectiveTLDPlusOne(host) // empty if host is itself a public suffix
	return cmp.Or(domain, host)
}

// charge counts an order as if it will succeed.
func (s *State) charge(now time.Time, id string, site *Site) {
	s.charges[id] = &charge{
		Server: s.cfg.Server, Host: site.host, Domain: registeredDomain(site.host), Team: site.Team, Renewal: s.isRenewal(site), Time: now,
	}
	s.changes[chargePrefix+id] = s.charges[id]
}

func (s *State) refund(id string) {
	delete(s.charges, id)
	s.changes[chargePrefix+id] = nil
}

// settle adds the outcome of an order to its charge.
func (s *State) settle(now time.Time, id string, o Outcome) {
	switch c := s.charges[id]; {
	case c == nil, o.End == NoLogin:
	case c.Renewal && o.End == Issued:
		s.refund(id)
	default:
		c.Time, c.Refused = now, o.End == Refused
		if o.RetryAfter > 0 {
			c.Hold = now.Add(min(o.RetryAfter, week))
		}
		s.changes[chargePrefix+id] = c
	}
}

// expireCharges deletes the charges that no budget counts any longer.
func (s *State) expireCharges(now time.Time) {
	for id, c := range s.charges {
		if c.Time.After(now) && c.Hold.After(c.Time) { // the clock was ahead
			c.Hold = now.Add(c.Hold.Sub(c.Time))
		}
		clock.Resume(now, &c.Time)
		window := accountWindow
		if c.isNewCertificate() {
			window = week
		}
		if now.Sub(c.Time) > window && now.After(c.Hold) {
			s.refund(id)
		}
	}
}

// heldUntil returns the time until which the server has asked not to order for a name.
func (s *State) heldUntil(host string) (until time.Time) {
	for _, c := range s.charges {
		if c.Host == host && c.Server == s.cfg.Server && c.Hold.After(until) {
			until = c.Hold
		}
	}
	return until
}

// budget limits the number of certain charges within any period of a given length.
//
// If teams share the budget, a team may order only while its own charges, multiplied by reserve, are fewer than the orders that are
// left. With a limit of 50 and a reserve of 1, the first team can take 25, the second 13, and the third 6. So no team can exhaust the
// budget, and nobody has to know how many teams will need it.
type budget struct {
	limit   int
	window  time.Duration
	counts  func(*charge) bool
	reserve int
	spent   Problem // describes the budget to a team that must wait for it
}

// budgets returns the budgets that must allow a site's next order. isRepeat is true if an order has failed, and the check has seen no
// change since.
func (s *State) budgets(site *Site, isRepeat bool) []budget {
	isRenewal, domain := s.isRenewal(site), registeredDomain(site.host)
	name := budget{
		limit: maxNameOrders, window: time.Hour, spent: cmp.Or(site.Attempts.Failure, nameOrdersSpent),
		counts: func(c *charge) bool { return c.Host == site.host },
	}
	account := budget{
		limit: maxNewOrders, window: accountWindow, reserve: 1, spent: teamOrdersSpent,
		counts: func(c *charge) bool { return c.Renewal == isRenewal },
	}
	if isRepeat {
		account.reserve = 3 // so that the team's broken names leave some orders for its working names
		account.spent = site.Attempts.Failure
		if site.finding.Text != "" {
			name.limit = maxHopelessOrders
		}
	}
	if isRenewal {
		account.limit = maxFailingRenewals
		return []budget{name, account}
	}
	return []budget{name, account, {
		limit: maxNameCertificates, window: week, spent: nameCertificatesSpent,
		counts: func(c *charge) bool { return c.Host == site.host && c.isNewCertificate() },
	}, {
		limit: s.cfg.WeeklyLimit, window: week, reserve: 1, spent: domainSpent(domain),
		counts: func(c *charge) bool { return c.Domain == domain && c.isNewCertificate() },
	}}
}

// availableAt returns the time from which a budget allows a team another order, unless others order first.
func (s *State) availableAt(now time.Time, team string, b budget) time.Time {
	weight := func(c *charge) int {
		if c.Team == team {
			return 1 + b.reserve
		}
		return 1
	}
	var counted []*charge
	load := 0
	for _, c := range s.charges {
		if c.Server == s.cfg.Server && now.Sub(c.Time) < b.window && b.counts(c) {
			counted = append(counted, c)
			load += weight(c)
		}
	}
	slices.SortFunc(counted, func(a, b *charge) int { return a.Time.Compare(b.Time) })
	at := now
	for _, c := range counted {
		if load < b.limit {
			break
		}
		load -= weight(c)
		at = c.Time.Add(b.window)
	}
	return at
}
