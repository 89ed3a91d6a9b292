package election_test

import (
	"context"
	"fmt"

	"mezzo/client/election"
)

// A caller asks for a master, and for another one if the first doesn't answer.
func Example() {
	masters, err := election.Parse("h1.example,h2.example:5051")
	if err != nil {
		panic(err)
	}
	ctx := context.Background()
	first, err := masters.Detect(ctx, "") // no master has been tried yet
	if err != nil {
		panic(err)
	}
	next, err := masters.Detect(ctx, first) // pass the master that didn't answer
	if err != nil {
		panic(err)
	}
	fmt.Println(first, next)
	// Output: h1.example:5050 h2.example:5051
}
