package views

// Role is an item of GET /views/roles. Only Dominant, Consumed and Quota include the roles below it.
type Role struct {
	Name       string  `json:"name"`
	Weight     float64 `json:"weight"`
	Frameworks int     `json:"frameworks"`
	Tasks      int     `json:"tasks"` // the live ones
	// Share is the largest part of the cluster's CPUs, memory or GPUs that is allocated to it, from 0 to 1.
	Share     float64 `json:"share"`
	Allocated Amounts `json:"allocated"`
	Used      Usage   `json:"used"`
	Reserved  Amounts `json:"reserved"`
	Offered   Amounts `json:"offered"`
	Quota     *Quota  `json:"quota,omitempty"`
	// BorrowedIdle is the idle capacity that its borrowers have. Allocated, Offered and Share exclude such capacity.
	BorrowedIdle Amounts `json:"borrowed_idle,omitzero"`

	// Dominant is the share that decides who gets the next offer. It includes offers, and is not set if it is 0.
	Dominant *Dominant `json:"dominant,omitempty"`
	// Consumed is as in Quota, for a role that has none.
	Consumed map[string]float64 `json:"consumed,omitempty"`
}

// Dominant is the resource of which a role has the largest part. Its amounts are in the units of Quota.
type Dominant struct {
	Resource string  `json:"resource"`
	Used     float64 `json:"used"`
	Total    float64 `json:"total"` // in the whole cluster
}

// Quota has amounts by the name of the resource, in the units of the v1 API: mem and disk are in MiB.
type Quota struct {
	Guarantee map[string]float64 `json:"guarantee"`
	Limit     map[string]float64 `json:"limit"` // a resource that is not listed is unlimited
	Consumed  map[string]float64 `json:"consumed"`
}

// RoleDetail is the answer to GET /views/role.
type RoleDetail struct {
	Role
	May []Permission `json:"may"` // of MaySetQuota and MaySetWeight
	// Unused is set if no team has this name, and nothing uses the role or one below it. A role needs no declaration, so the name
	// may be a typo.
	Unused bool `json:"unused,omitempty"`
}

// QuotaPlan is the answer to GET /views/quota-plan. It says whether UPDATE_QUOTA would accept a role's new quota now.
type QuotaPlan struct {
	Refusal string `json:"refusal,omitempty"` // empty if the call would succeed without force
	// NeedsForce is set if the call would succeed with force, despite Refusal.
	NeedsForce bool `json:"needs_force,omitempty"`
}
