package volumes

// Store says where a repository is. It has no secrets, so the scheduler's records and answers may have it. With
// a team and the name of a volume, it identifies a repository: each volume has its own.
type Store struct {
	// Agent, Disk, Host and Port are the Place of the agent that has the repository on its disk. All are empty for S3.
	Agent string `json:"agent,omitempty"`
	Disk  string `json:"disk,omitempty"`
	Host  string `json:"host,omitempty"`
	Port  int32  `json:"port,omitempty"`
	// S3 names a bucket and a prefix that the operator has configured, as "s3://BUCKET/PREFIX".
	S3 string `json:"s3,omitempty"`
	// Scratch marks the repository of a move, which is deleted afterwards. It is apart from the volume's other snapshots.
	Scratch bool `json:"scratch,omitempty"`
}

// Place names an agent, and the disk with its volumes. An agent gets a new ID in a maintenance, and keeps that disk.
type Place struct {
	Agent string `json:"agent,omitempty"` // its ID
	// Disk is the random ID that the agent has stored beside its volumes. It is empty while it is unknown: an offer, for
	// example, does not name the disk.
	Disk string `json:"disk,omitempty"`
	Host string `json:"host,omitempty"`
	Port int32  `json:"port,omitempty"`
}

// Endpoint says where an agent listens, and which machine must answer there. The address alone does not identify an agent, because
// another agent can claim or take it.
type Endpoint struct {
	Addr    string // "HOST:PORT"
	Machine string // the machine ID in its certificate; empty if it has none
}

// Is reports whether two places have the same disk. Host and Port decide only if the disk of one is unknown.
func (p Place) Is(other Place) bool {
	switch {
	case p.Agent == "":
		return false
	case p.Agent == other.Agent:
		return true
	case p.Disk != "" && other.Disk != "":
		return p.Disk == other.Disk
	}
	return p.Host == other.Host && p.Port == other.Port
}

// SameDiskAndAddress reports whether two places have the same known disk, host and port. Unlike Is, it tells a machine from a copy
// of it that runs elsewhere.
func (p Place) SameDiskAndAddress(other Place) bool {
	return p.Disk != "" && p.Disk == other.Disk && p.Host == other.Host && p.Port == other.Port
}

// Store returns the store on the agent's disk.
func (p Place) Store() Store { return Store{Agent: p.Agent, Disk: p.Disk, Host: p.Host, Port: p.Port} }

// Place returns the agent that has the store. It is empty for S3.
func (s Store) Place() Place { return Place{Agent: s.Agent, Disk: s.Disk, Host: s.Host, Port: s.Port} }

// Repository names one kopia repository.
type Repository struct {
	Store  Store  `json:"store"`
	Volume string `json:"volume"` // the volume whose snapshots it has; a restore may write to another one
}

// Access has what an agent needs to open a Repository. It is secret: no agent saves it, and no answer has it. Exactly
// one of S3 and Peer is set.
type Access struct {
	Password string      `json:"password"` // the team's key
	S3       *S3Access   `json:"s3,omitempty"`
	Peer     *PeerAccess `json:"peer,omitempty"`
	// FormerPasswords has the team's keys from before an operator imported another key. They open older repositories.
	FormerPasswords []string `json:"former_passwords,omitempty"`
}

// S3Access leads to the objects of one repository.
type S3Access struct {
	Endpoint  string `json:"endpoint"` // "https://HOST[:PORT]", or with http
	Region    string `json:"region,omitempty"`
	Bucket    string `json:"bucket"`
	Prefix    string `json:"prefix"` // of this repository; it ends with "/"
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	CA        string `json:"ca,omitempty"` // certificates in PEM; empty: those of the machine
}

// PeerAccess leads to one repository on an agent's disk.
type PeerAccess struct {
	URL string `json:"url"` // of this repository

	// The fields below are empty in a cluster without certificates.

	Roots string `json:"roots,omitempty"` // the cluster's root certificates, in PEM
	// Machines has the ID that the agent's certificate must name. Masters send one ID, as a list.
	Machines []string `json:"machines,omitempty"`
	Ticket   string   `json:"ticket,omitempty"` // opens only this repository, for a limited time
}
