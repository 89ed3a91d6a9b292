package main

import (
	"net/netip"
	"slices"

	"mezzo/api/mezzo/teams"
	"mezzo/api/wire/reach"
	"mezzo/backup"
	"mezzo/internal/agentcall"
	"mezzo/internal/flags"
	"mezzo/master"
	"mezzo/master/ensemble"
	"mezzo/orchestrator/certificates"
)

// certificatesFeature gets the certificates of public sites, beside a master.
type certificatesFeature struct {
	cfg    certificates.Config
	server *certificates.Server // set by start
	master *master.Master       // must be set before the master runs
}

// add sets the defaults of f and registers its flags.
func (f *certificatesFeature) add(s *flags.Set) {
	f.cfg = certificates.Default()
	s.String(&f.cfg.Server, "acme_server",
		"URL of the ACME directory from which public sites get their certificates. Using it accepts the server's terms of service.")
	s.String(&f.cfg.Email, "acme_email", "Contact address of the ACME account. It is sent once, when the account is created.")
	s.Path(&f.cfg.CAFile, "acme_ca", "PEM file with further root certificates to trust for the connection to the ACME server.")
	s.Secret(&f.cfg.Binding, "acme_eab", "External account binding, as KEY_ID:HMAC_KEY, for an ACME server that requires one.")
	s.Int(&f.cfg.WeeklyLimit, "acme_weekly_limit",
		"Number of new certificates that the ACME server issues for one registered domain in a week. One team gets at most half.")
}

// start creates the server, and adds its component to d. names is certificates.Deps.Names.
func (f *certificatesFeature) start(
	names func() ([]certificates.Name, bool), agents *agentcall.Client, ens *ensemble.Ensemble, d *master.Deps,
) {
	f.server = certificates.New(f.cfg, certificates.Deps{
		Log: d.Log, Ensemble: ens, Prefix: ensemble.ComponentPrefix + "certificates/", SealKey: d.SealKey, Client: agents,
		Names: names, Agents: f.agents,
		Restored: func() bool { return !backup.LastRestore(ens.State()).IsZero() },
		Reach: func(team string) (reach.Rules, []netip.Prefix, error) {
			cluster, err := f.master.ClusterAddresses()
			return f.master.Guard().Policy().Reach(team, teams.Principal(team)), cluster, err
		},
	})
	d.Components = append(d.Components, master.Component{Name: "certificates", Run: f.server.Run})
}

// agents lists the registered agents, and those that are away unless another agent has taken their host name.
func (f *certificatesFeature) agents() (all []certificates.Agent, err error) {
	s, err := f.master.Snapshot()
	if err != nil {
		return nil, err
	}
	present := map[string]bool{}
	for _, a := range s.Agents {
		one := certificates.Agent{ID: string(a.ID), Host: a.Info.GetHostname(), Machine: a.Machine}
		one.IP, _ = netip.ParseAddr(a.IP) // the zero value if it is unknown
		if a.Connected && !a.Suspect {
			one.Address = a.Address
		}
		present[one.Host] = true
		all = append(all, one)
	}
	away := slices.Clone(s.Recovered)
	for _, a := range s.Unreachable {
		away = append(away, a.Info)
	}
	for _, info := range away {
		if !present[info.GetHostname()] {
			all = append(all, certificates.Agent{ID: info.GetId().GetValue(), Host: info.GetHostname()})
		}
	}
	return all, nil
}
