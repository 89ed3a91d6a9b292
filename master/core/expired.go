package core

import (
	"cmp"
	"maps"
	"time"

	"mezzo/api/mesos/ids"
	"mezzo/api/wire/condition"
	"mezzo/internal/sorted"
	"mezzo/master/presence"
	"mezzo/master/roster"
)

// CertificateExpired reports that an agent has proven that it runs with an expired certificate of a machine. Such an agent repeats
// that every few seconds. It changes only what users see. The core answers with a Reply.
type CertificateExpired struct {
	Machine string
	Host    string    // the name in the certificate
	At      time.Time // when the certificate expired
}

// expiredReport is the latest CertificateExpired of a machine.
type expiredReport struct {
	CertificateExpired
	received time.Time
}

// ExpiredAgent is an agent that runs, but can't connect because its certificate has expired.
type ExpiredAgent struct {
	CertificateExpired
	// ID is empty if no suspect, recovered or unreachable agent has the machine. That is usual, because a certificate lasts longer than
	// Config.RegistryMaxAgentAge.
	ID ids.AgentID
}

// expiredReportLife is how long a report counts. After that, the machine may be off.
const expiredReportLife = time.Minute

func (e CertificateExpired) apply(c *Core) {
	if _, known := c.expired[e.Machine]; !known {
		c.judged = true
		c.trace(Warn, "the certificate of an agent has expired; "+condition.Rejoin("its machine"), "machine", e.Machine, "hostname", e.Host)
	}
	if c.expired == nil {
		c.expired = map[string]expiredReport{}
	}
	c.expired[e.Machine] = expiredReport{e, c.now}
	c.reply(nil)
}

func (c *Core) forgetExpiredReports() {
	maps.DeleteFunc(c.expired, func(_ string, r expiredReport) bool { return c.now.Sub(r.received) > expiredReportLife })
}

// expiredAgents returns Snapshot.Expired. An agent that answers is not among them, whatever the holder of an earlier key says.
func (c *Core) expiredAgents() (all []ExpiredAgent) {
	if len(c.expired) == 0 {
		return nil
	}
	agents := c.roster.ByMachine()
	for _, machine := range sorted.Keys(c.expired) {
		e := ExpiredAgent{CertificateExpired: c.expired[machine].CertificateExpired}
		switch a := c.roster.Get(agents[machine]); {
		case a.State == roster.Registered && a.Judgement.Verdict == presence.Present:
			continue
		case a.State == roster.Registered || a.State == roster.Recovered || a.State == roster.Unreachable:
			e.ID, e.Host = agents[machine], cmp.Or(a.Info.GetHostname(), e.Host)
		}
		all = append(all, e)
	}
	return all
}
