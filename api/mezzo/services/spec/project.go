package spec

import (
	"encoding/json"
	"slices"
)

// Project is a set of services that are deployed together, usually from one file.
type Project struct {
	// Name is unique among the projects of a principal: lower-case letters, digits, "-" and "_".
	Name string `json:"name"`
	// Services are sorted by name, after SetDefaults. Jobs are services too.
	Services []Service `json:"services"`
	// Volumes has an entry for each volume that a service mounts. It is sorted by name.
	Volumes []Volume `json:"volumes,omitempty"`
	// AcceptsMigrations lets a failed release be rolled back automatically although it has run a migration, if that migration has
	// completed. A Compose file sets it with the top-level key x-mezzo.rollback_after_migration.
	AcceptsMigrations bool `json:"accepts_migrations,omitempty"`
}

// Volume is a directory on one agent that outlives tasks and the project. All services that mount it run
// on that agent. Projects of one tenant that use the same name share the volume.
type Volume struct {
	// Name is the name of the agent's named volume, such as "shop_data". With {{.Task.Slot}} in its name it stands for
	// one volume for each replica, which has the replica's number there.
	Name string `json:"name"`
	// External means that the volume must exist already, and that the project never deletes it.
	External bool `json:"external,omitempty"`
	// Origin is the relative directory that the volume stands for, such as "./data". It is only shown.
	Origin string `json:"origin,omitempty"`
	// Snapshots protects the volume. It stays in force after the project is removed.
	Snapshots *SnapshotPolicy `json:"snapshots,omitempty"`
}

// Service returns the service with that name, or nil. The result points into p.
func (p *Project) Service(name string) *Service {
	for i := range p.Services {
		if p.Services[i].Name == name {
			return &p.Services[i]
		}
	}
	return nil
}

// Clone returns a copy of p that shares no memory with it.
func (p *Project) Clone() *Project { return clone(p) }

// distinct sorts names in place, and returns them without duplicates and without the empty string.
func distinct(names []string) []string {
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(s string) bool { return s == "" })
}

func clone[T any](v *T) *T {
	c := new(T)
	if err := json.Unmarshal(encode(v), c); err != nil {
		panic("spec: decode a copy: " + err.Error())
	}
	return c
}

// encode returns the JSON of one of this package's types. Those contain nothing that JSON can't encode.
func encode(v any) []byte {
	data, err := json.Marshal(v)
	if err != nil {
		panic("spec: encode: " + err.Error())
	}
	return data
}
