package views

import "encoding/json"

// VolumeState summarizes a volume.
type VolumeState string

// The states of volumes.
const (
	VolumeInUse  VolumeState = "in_use"
	VolumeUnused VolumeState = "unused"
	VolumeLost   VolumeState = "lost" // its agent is unreachable or gone
)

// Volume is an item of GET /views/volumes: a persistent volume, or the volume of a project.
type Volume struct {
	ID        string      `json:"id"` // opaque; ?id= selects it
	Name      string      `json:"name"`
	State     VolumeState `json:"state"`
	Project   string      `json:"project,omitempty"` // empty for a persistent volume, and for one that a run has created
	Team      string      `json:"team,omitempty"`    // empty if it belongs to a framework's login
	Role      string      `json:"role"`
	Principal string      `json:"principal,omitempty"` // of a persistent volume
	Agent     string      `json:"agent,omitempty"`     // the ID; empty until the first task of a project's volume is placed
	Host      string      `json:"host,omitempty"`
	SizeBytes float64     `json:"size_bytes,omitempty"` // reserved for a persistent volume
	UsedBytes *float64    `json:"used_bytes,omitempty"` // on disk; only `mezzo volumes` sets it, from the agent's answer
	UsedBy    []Ref       `json:"used_by"`              // tasks or services
	// Resource is a persistent volume in the JSON of the v1 API, as DESTROY_VOLUMES needs it.
	Resource json.RawMessage `json:"resource,omitempty"`
}
