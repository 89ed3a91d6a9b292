package core

import (
	"fmt"

	"mezzo/api/volumes"
)

// Work is a step on a volume that the core wants from an agent. Worked answers it.
type Work struct {
	// ID is unique for all time. A new Core that goes on with a step of the last one uses the same ID.
	ID    string
	Agent volumes.Place // an agent with the same host and port stands in for one whose ID is gone
	Step  volumes.Step
}

// Worked reports the progress of a Work, and at last its end. If the agent stays silent, the end has the failure
// volumes.Unreachable, although the step may still run there.
type Worked struct {
	ID     string
	Report volumes.Report
}

// Bucket reports where the operator wants new snapshots: "s3://BUCKET/PREFIX", or "" for other agents. A new Core
// gets it before all other events.
type Bucket struct{ S3 string }

func (Worked) isEvent() {}
func (Bucket) isEvent() {}

// newStepID returns an ID for a Work.
func newStepID(c *Core) string { return fmt.Sprintf("%x-%016x", c.now.Unix(), c.random.Uint64()) }
