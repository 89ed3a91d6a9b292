package services

// Owners is the answer to GET /services/owners, which says in which teams a name exists.
type Owners struct {
	Unknown
	// Teams are the teams that have one of the names, as far as the caller may see them, sorted.
	Teams []string `json:"teams"`
}

// Names are the parameters of GET /services/owners. An empty one matches nothing.
type Names struct {
	Project string // a project that is up
	Data    string // a project that has volumes or copies of volumes, even if it was removed
	Service string // PROJECT/SERVICE or SERVICE, maybe with the number of a replica
	Job     string // a one-off job, by its ID or by any of its names
	Volume  string // a volume, a copy of one, a removed volume with snapshots, or the ID of a transfer
	Site    string // a host name
}
