package main

import (
	"context"
	"errors"
	"path/filepath"

	"mezzo/containerizer/daemon"
	"mezzo/isolator/cgroups2"
	"mezzo/isolator/cores"
)

// coresDir has a directory for each agent, with the cpusets that the daemons had before a task got exclusive cores.
var coresDir = filepath.Join(daemon.RunDir, "cores")

// offerCores returns the cores that the agent with that work_dir can give to tasks, and guards them until ctx ends. limits may be nil.
// The agents of `mezzo local --agents=3` have none, because each moves only its own tasks away.
func (m *machine) offerCores(ctx context.Context, workDir string, limits *cgroups2.Isolator) cores.Machine {
	if limits == nil || m.agents > 1 {
		return cores.Machine{}
	}
	log := m.log.With("component", "isolator")
	stateDir := filepath.Join(coresDir, filepath.Base(m.cgroups.ForAgent(workDir).Root))
	found, err := limits.OfferCores(cgroups2.CoresConfig{StateDir: stateDir, SystemContainerd: !m.daemon.Private()})
	if err != nil {
		log.Warn("offering no exclusive cores", "err", err)
	}
	go limits.GuardCores(ctx, log)
	return found
}

// releaseDaemons is the step of `mezzo admin cleanup` that lets the daemons, such as the system's containerd, use all their CPUs again.
func releaseDaemons(ctx context.Context) (done []string, err error) {
	agents, _ := filepath.Glob(filepath.Join(coresDir, "*")) // the pattern is valid
	for _, dir := range agents {
		if records, _ := filepath.Glob(filepath.Join(dir, "*")); len(records) > 0 {
			err = errors.Join(err, cgroups2.ReleaseDaemons(ctx, dir))
			done = []string{"gave the daemons the CPUs of exclusive cores back"}
		}
	}
	if err != nil {
		return nil, err
	}
	return done, nil
}
