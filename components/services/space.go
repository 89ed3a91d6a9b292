package services

import (
	"fmt"

	"mezzo/api/errs"
)

// maxPrincipalBytes limits the memory that the services of one principal take on the leader, in all roles together.
// Beyond it, a request can only remove services and replicas.
const maxPrincipalBytes = 256 << 20

// measureSpace estimates the bytes of the tenant's records and of its core, for checkSpace.
func (t *tenant) measureSpace() { t.space.Store(int64(t.records.bytes) + t.core.Footprint()) }

// checkSpace returns an errs.Exhausted if the tenant's principal has used up its memory.
func (t *tenant) checkSpace() error {
	var sum int64
	for _, one := range t.term.list(func(id tenantID) bool { return id.principal == t.id.principal }) {
		sum += one.space.Load()
	}
	if sum > maxPrincipalBytes {
		return fmt.Errorf("the versions and replicas of your services take more than %d MiB on the masters; remove some: %w",
			maxPrincipalBytes>>20, errs.Exhausted)
	}
	return nil
}
