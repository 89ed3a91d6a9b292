// Package netns runs a closed cluster of several hosts on one machine, and injects faults into it.
//
//	netns.Run(t, func(n *netns.Network) {
//		c := netns.StartCluster(n, netns.Options{})
//		c.Leader().PowerOff()
//		c.Mezzo("ps")
//	})
//
// A host is a set of namespaces with its own address, name, machine ID, processes, /run and disk.
// All hosts are connected to a bridge, which drops packets silently: neither end gets an error.
//
//	m1  m2  m3  a1  a2  a3     the test: Network.Client and the observer
//	└───┴───┴───┴───┴───┴───────┘ bridge
//
// The test has two addresses. Its libraries and commands use that of Network.Client, and faults can
// hit them. Cluster.Leader and Cluster.Call use the observer's address, which no partition cuts off.
//
// With RunWithClocks, each host also has its own clock: see Host.StepClock and Network.PassTime.
//
// The test runs in namespaces too. No packet leaves them, and all processes, mounts and rules end
// with the test, even if it is killed. Agents run with --isolation=none, because the machine may
// lack cgroups v2.
package netns
