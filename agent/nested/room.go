package nested

import (
	"fmt"

	"mezzo/api/ids"
	"mezzo/internal/errs"
)

// MaxInside is how many containers may be nested in one task or executor, at all depths together. They need no
// resources, so nothing else bounds them.
const MaxInside = 256

// CheckRoom returns an error if no further container may be nested in the outermost one.
//
// Errors: errs.Exhausted.
func (t *Tree) CheckRoom(outermost ids.ContainerID) error {
	n := 0
	for _, c := range t.all {
		if c.Outermost == outermost {
			n++
		}
	}
	if n >= MaxInside {
		return fmt.Errorf("container %s has %d nested ones: remove those that ended with REMOVE_CONTAINER: %w", outermost, n, errs.Exhausted)
	}
	return nil
}
