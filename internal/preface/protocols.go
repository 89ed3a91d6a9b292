package preface

import "slices"

// cluster is a name in the list of protocols (ALPN) that a TLS client offers. No server selects it. It only
// marks clients that know the cluster's own authority.
const cluster = "mezzo-cluster"

// ClusterProtocols returns tls.Config.NextProtos for a client that wants the server's certificate of the
// cluster, even if the server also has one of the site's own authority.
func ClusterProtocols() []string { return []string{"http/1.1", cluster} }

// WantsCluster reports whether a client offers ClusterProtocols.
func WantsCluster(protocols []string) bool { return slices.Contains(protocols, cluster) }

// agent is like cluster, and marks agents.
const agent = "mezzo-agent"

// AgentProtocols returns ClusterProtocols for an agent. Thousands of agents may connect at once, so servers let
// other clients go first.
func AgentProtocols() []string { return append(ClusterProtocols(), agent) }

// IsAgent reports whether a client offers AgentProtocols. That proves nothing.
func IsAgent(protocols []string) bool { return slices.Contains(protocols, agent) }
