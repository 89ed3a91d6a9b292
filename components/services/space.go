package services

import (
	"fmt"

	"mezzo/api/errs"
)

// maxTeamBytes limits the memory that the services of one team take on the leader. Beyond it, a request can only remove
// services and replicas.
const maxTeamBytes = 256 << 20

// checkSpace returns an errs.Exhausted if the team has used up its memory.
func (t *tenant) checkSpace() error {
	if int64(t.records.bytes)+t.core.Footprint() > maxTeamBytes {
		return fmt.Errorf("the versions and replicas of the team's services take more than %d MiB on the masters; remove some: %w",
			maxTeamBytes>>20, errs.Exhausted)
	}
	return nil
}
