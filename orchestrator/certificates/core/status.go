package core

import (
	"cmp"
	"time"

	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/webhooks"
	"mezzo/internal/sorted"
)

const (
	// A team hears of a site without a certificate after missingPatience. It hears of a failing renewal after a thirtieth of the
	// certificate's lifetime, but at most maxRenewalPatience.
	missingPatience, maxRenewalPatience = 5 * time.Minute, 6 * time.Hour
	// uploadWarning is how long before the expiry of an uploaded certificate its team is warned.
	uploadWarning = 30 * 24 * time.Hour
)

// Unsecured is the problem of all public names in a cluster that can't encrypt keys.
var Unsecured = Problem{
	"this cluster is unsecured, so it can't protect the private key of a certificate",
	"use a name below .localhost, or ask an admin to secure the cluster (docs/operation/securing.md)",
}

const waitOrUpload = "wait for the next attempt, or upload your own certificate, as docs/guides/https.md shows"

var (
	unserved              = Problem{"no agent serves the name", "run `mezzo sites`, which shows the problems of the agents' proxies"}
	held                  = Problem{"the certificate authority has asked mezzo to wait before it orders for this name again", waitOrUpload}
	nameOrdersSpent       = Problem{"too many orders for this name have failed in the last hour", waitOrUpload}
	nameCertificatesSpent = Problem{"this name has had too many new certificates in the last week", waitOrUpload}
	teamOrdersSpent       = Problem{"the team has used its share of the orders that the cluster may place in three hours", waitOrUpload}
)

func domainSpent(domain string) Problem {
	return Problem{"the team has used its share of the new certificates that " + domain + " may get in a week", waitOrUpload}
}

// problem returns why a site that needs a certificate has not got it. A failed check alone is no problem, because the order may succeed.
func (s *Site) problem() Problem {
	p := cmp.Or(s.obstacle, s.Attempts.Failure)
	if p.Text != "" && s.finding.Text != "" && p != unserved {
		p.Text = s.finding.Text + "; " + p.Text
		if p.Next != "" {
			p.Next = "; also " + p.Next
		}
		p.Next = s.finding.Next + p.Next
	}
	if p.Text != "" && p.Next == "" {
		p.Next = "check that the name's public A and AAAA records lead only to agents, and that port 80 is open to the internet"
	}
	return p
}

// Describe returns the state of a name's certificate.
func (s *State) Describe(now time.Time, host string) sites.Certificate {
	d := sites.Certificate{State: sites.Pending, Source: sites.ACME}
	if IsLocal(host) {
		d.Source = sites.Local
	}
	site := s.Sites[host]
	if site == nil {
		return d
	}
	if c := site.Current(); c != nil {
		d.State, d.Issuer, d.Expires = sites.Valid, c.Issuer, c.Expires
		if now.After(c.Expires) {
			d.State = sites.Expired
		}
	}
	if c := site.Uploaded; c != nil {
		d.Source = sites.Uploaded
		if c.Expires.Sub(now) <= uploadWarning {
			d.Problem = "mezzo does not renew an uploaded certificate"
			d.Next = "upload a new one, or run `mezzo sites certificate " + host + " --remove` so that mezzo gets a certificate itself"
		}
	}
	if p := site.problem(); !site.Needed.IsZero() && p.Text != "" {
		d.Problem, d.Next = p.Text, p.Next
		if site.retry.After(now) {
			d.Retry = site.retry
		}
		if d.State == sites.Pending {
			d.State = sites.Failed
		}
	}
	return d
}

// Alerts judges the certificates of a team's sites. An expired certificate gets a second alert, because the first may be weeks old.
func (s *State) Alerts(now time.Time, team string) (all []webhooks.Alert) {
	for _, host := range sorted.Keys(s.Sites) {
		site := s.Sites[host]
		if site.Team != team || !site.inUse {
			continue
		}
		d := s.Describe(now, host)
		a := webhooks.Alert{Topic: webhooks.Certificate, Subject: host, Since: site.Needed, Cause: d.Problem, Next: d.Next}
		patience, expiry := time.Duration(0), d.Expires.UTC().Format("Jan 2 15:04 UTC")
		switch {
		case site.Needed.IsZero() && d.Problem == "":
			a.Verdict, a.Title = webhooks.Good, host+" has a valid certificate"
		case site.Uploaded != nil:
			a.Title = "The certificate of " + host + " is valid only until " + expiry
		case d.State == sites.Expired:
			a.Title = "The certificate of " + host + " can't be renewed"
		case site.Issued == nil:
			patience, a.Title = missingPatience, host+" has no certificate"
		default:
			patience = min(site.Issued.lifetime()/30, maxRenewalPatience)
			a.Title = "The certificate of " + host + " can't be renewed, and is valid only until " + expiry
		}
		if a.Verdict == webhooks.Bad && (d.Problem == "" || now.Sub(site.Needed) < patience) {
			a.Verdict = webhooks.Unknown
		}
		all = append(all, a)
		if d.State == sites.Expired {
			a.Subject, a.Title, a.Since = "The expired certificate of "+host, "The certificate of "+host+" has expired", d.Expires
			all = append(all, a)
		}
	}
	return all
}
