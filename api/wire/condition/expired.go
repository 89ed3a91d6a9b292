package condition

// CertificateExpired is the type of the condition that the leader shows for an agent that runs, but can't connect because its
// certificate has expired. Unlike the other types, it does not arrive over the agent's link.
const CertificateExpired = "CERTIFICATE_EXPIRED"

// Rejoin says how the agent on a host gets a new certificate. `mezzo token` prints `mezzo join` if `mezzo init` has set up the
// cluster, and otherwise the flag --join.
func Rejoin(host string) string {
	return "an admin runs `sudo mezzo token` on a master, and then on " + host + " the `mezzo join` that it prints, " +
		"or restarts that agent with the printed --join"
}
