package isolator_test

import (
	"context"
	"fmt"

	"mezzo/isolator"
	"mezzo/isolator/isolatortest"
	"mezzo/isolator/security"
)

// Each isolator of a set edits the OCI spec of a container before it starts.
func Example() {
	set, err := isolator.NewSet(security.New(security.Profiles{}))
	if err != nil {
		panic(err)
	}
	spec := isolatortest.Spec()
	web := isolator.Container{ID: "web", DroppedCapabilities: []string{isolator.AllCapabilities}}
	if err := set.Prepare(context.Background(), web, spec); err != nil {
		panic(err)
	}
	fmt.Println("may gain privileges:", !spec.Process.NoNewPrivileges)
	fmt.Println("capabilities:", len(spec.Process.Capabilities.Bounding))
	// Output:
	// may gain privileges: false
	// capabilities: 0
}
