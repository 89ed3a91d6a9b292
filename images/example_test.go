package images_test

import (
	"fmt"

	"mezzo/images"
)

// Registry references are expanded as Docker expands them.
func ExampleParseRef() {
	for _, text := range []string{"nginx:1.27", "registry.example:5000/team/app", "file:///srv/app.tar"} {
		ref, err := images.ParseRef(text)
		if err != nil {
			panic(err)
		}
		fmt.Println(ref)
	}
	// Output:
	// docker.io/library/nginx:1.27
	// registry.example:5000/team/app:latest
	// file:///srv/app.tar
}
