package main

import (
	"slices"

	"mezzo/orchestrator/certificates"
	"mezzo/orchestrator/hostnames"
)

// knownMachines implements orchestrator.Deps.Machines.
func (f *servicesFeature) knownMachines() ([]hostnames.Machine, error) {
	s, err := f.master.Snapshot()
	if err != nil {
		return nil, err
	}
	all := []hostnames.Machine{{Title: "masters", Names: slices.Concat(f.master.Guard().Hosts(), f.site.Names())}}
	addAgent := func(hostname string) {
		all = append(all, hostnames.Machine{Title: "agent " + hostname, Names: []string{hostname}})
	}
	for i := range s.Agents {
		addAgent(s.Agents[i].Info.GetHostname())
	}
	for _, info := range s.Recovered {
		addAgent(info.GetHostname())
	}
	for _, a := range s.Unreachable {
		addAgent(a.Info.GetHostname())
	}
	return all, nil
}

// hostNames implements certificates.Deps.Names.
func (f *servicesFeature) hostNames() (all []certificates.Name, known bool) {
	records, known := f.scheduler.HostNames()
	for host, r := range records {
		all = append(all, certificates.Name{Host: host, Team: r.Team, InUse: r.Service != "", Service: r.Service, Options: r.Options})
	}
	return all, known
}
