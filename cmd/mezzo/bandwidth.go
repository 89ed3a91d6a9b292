package main

import (
	"mezzo/agent/qos/bandwidth"
	"mezzo/api/mesos/ids"
	"mezzo/containerizer/tasknet"
	"mezzo/internal/flags"
	"mezzo/network/shaper"
	"mezzo/network/wiring"
)

// bandwidthFlag adds the agent's --bandwidth. `mezzo local` lacks the flag, so it never changes a card.
func bandwidthFlag(s *flags.Set, to *shaper.Setting) {
	text := "off"
	s.Var("bandwidth",
		"Whether tasks share the outgoing bandwidth by their reservations: auto, off, or the rate of the link. auto takes the speed that "+
			"each network interface reports, up to 10Gbit. A rate, such as 500Mbit, applies to all, and eth0:1Gbit,eth1:25Gbit only to those "+
			"named. The agent never replaces a queue of the operator. off undoes its changes. `mezzo init` and `mezzo join` set auto.",
		func(v string) (err error) {
			text = v
			*to, err = shaper.ParseSetting(v)
			return err
		}, func() string { return text })
}

// newBandwidthIsolator returns the isolator that shares the cards among the containers of the agent with that work_dir. network
// returns a container's namespace, or nil.
func (m *machine) newBandwidthIsolator(workDir string, network func(ids.ContainerID) *tasknet.Namespace) (*bandwidth.Isolator, error) {
	cfg := shaper.Config{Setting: m.cfg.bandwidth, WorkDir: workDir, Log: m.log.With("component", "isolator")}
	if m.cfg.isolation == isolationCgroups2 {
		cfg.Pool = m.cgroups.ForAgent(workDir).Root
	}
	s, err := shaper.Open(cfg)
	if err != nil {
		return nil, err
	}
	m.shapers = append(m.shapers, s)
	return bandwidth.New(s, cfg.Pool, func(id ids.ContainerID) string {
		if ns := network(id); ns != nil && ns.Cluster != nil {
			return wiring.Device(ns.Cluster.Address)
		}
		return ""
	}), nil
}
