package core

import api "mezzo/api/mezzo/services"

// ScrapedReplicas returns the replicas that declare metrics, without their team.
func (c *Core) ScrapedReplicas() []api.ScrapedReplica { return c.status.ScrapedReplicas() }

// ScrapedReplica returns one element of ScrapedReplicas.
func (c *Core) ScrapedReplica(name api.ReplicaName) (r api.ScrapedReplica, found bool) {
	return c.status.ScrapedReplica(name)
}
