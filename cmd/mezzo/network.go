package main

import (
	"cmp"
	"errors"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"mezzo/agent"
	"mezzo/api/wire/routes"
	"mezzo/internal/flags"
	"mezzo/network"
	"mezzo/network/cni"
	"mezzo/network/datapath"
	"mezzo/network/proxy/trust"
)

// networkConfig contains an agent's settings for the networks of tasks.
type networkConfig struct {
	cluster network.Config
	offload bool // the opposite of cluster.NoOffload
	https   bool // the opposite of cluster.NoHTTPS
	cni     cni.Config
}

// add sets the defaults of c and registers its flags.
func (c *networkConfig) add(s *flags.Set) {
	c.cluster.TunnelPort = network.DefaultTunnelPort
	c.offload = true
	c.https = true
	s.Bool(&c.https, "https",
		"Serve the cluster's sites on ports 443 and 80 of this machine, as soon as a service has a host name. With false, the agent "+
			"gets no keys of sites, and the other agents still reach its tasks.")
	s.Var("trusted_proxies",
		"Load balancers and CDNs in front of the sites, separated by commas, each as FORM:ADDRESS or FORM:RANGE. The form proxy_protocol "+
			"requires the PROXY protocol from these addresses. The form headers believes their X-Forwarded-For and X-Forwarded-Proto.",
		func(v string) (err error) { c.cluster.TrustedProxies, err = trust.Parse(v); return err },
		func() string { return c.cluster.TrustedProxies.String() })
	s.Int(&c.cluster.MTU, "network_mtu",
		"MTU of tasks in the cluster network, in bytes. 0 is 60 less than that of the agent's own device, or 50 less without encryption.")
	s.Int(&c.cluster.TunnelPort, "network_tunnel_port", "UDP port of the tunnels between agents. All agents must have the same.")
	s.Bool(&c.offload, "network_checksum_offload",
		"Let the network interface compute the checksums of packets in unencrypted tunnels. Turn it off only if its driver gets them wrong.")
	s.Path(&c.cni.ConfigDir, "network_cni_config_dir",
		"Directory with a file for each of the site's own CNI networks. The network mezzo needs none.")
	s.Var("network_cni_plugins_dir", "Directories with the plugins of these networks, separated by colons.",
		func(v string) error { c.cni.PluginDirs = filepath.SplitList(v); return nil },
		func() string { return strings.Join(c.cni.PluginDirs, ":") })
}

// encryptionFlag registers the masters' --network_encryption.
func encryptionFlag(s *flags.Set, e *routes.Encryption) {
	words := []string{routes.Encryption_UNDECIDED: "auto", routes.Encryption_ON: "on", routes.Encryption_OFF: "off"}
	s.Var("network_encryption",
		"Encrypt the traffic between tasks with WireGuard: on, off or auto. With auto, the cluster keeps its setting, "+
			"and a new one encrypts if the kernel of its first agent can. Give all masters the same.",
		func(v string) error {
			i := slices.Index(words, v)
			if i < 0 {
				return errors.New("want on, off or auto")
			}
			*e = routes.Encryption(i)
			return nil
		},
		func() string { return words[*e] })
}

func networkDir(workDir string) string { return filepath.Join(workDir, "network") }

// newNetworks returns the cluster network and the CNI networks of one agent. They change nothing on the machine until
// a task asks for them. closeNetworks closes them.
func (m *machine) newNetworks(cfg agent.Config) (*network.Network, *cni.Networks, error) {
	c := m.cfg.network
	c.cni.StateDir = filepath.Join(cfg.WorkDir, "cni")
	if err := c.cni.Validate(); err != nil {
		return nil, nil, err
	}
	c.cluster.Dir = networkDir(cfg.WorkDir)
	c.cluster.Listen = cfg.BoundIP()
	c.cluster.RunDir = datapath.RunDir
	c.cluster.NoOffload = !c.offload
	c.cluster.NoHTTPS = !c.https
	c.cluster.TaskCgroup = m.cgroups.Root
	cluster, err := network.New(c.cluster, network.Deps{Log: m.log.With("component", "network")})
	if err != nil {
		return nil, nil, err
	}
	m.networks = append(m.networks, cluster)
	m.sharedNetworks.Store(m.networks)
	return cluster, cni.New(c.cni), nil
}

// clusterRange returns the range of the cluster network, once one of the agents knows it. It is safe for concurrent use.
func (m *machine) clusterRange() (r netip.Prefix) {
	networks, _ := m.sharedNetworks.Load().([]*network.Network)
	for _, n := range networks {
		r = cmp.Or(r, n.Range())
	}
	return r
}

// closeNetworks closes the cluster networks of agents that have ended. Running tasks stay connected.
func (m *machine) closeNetworks() (err error) {
	for _, n := range m.networks {
		err = errors.Join(err, n.Close())
	}
	for _, s := range m.shapers {
		err = errors.Join(err, s.Close())
	}
	m.shapers = nil
	return err
}
