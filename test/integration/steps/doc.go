// Package steps orders snapshots, restores and moves from one real agent as its masters do, and looks at the effects on real
// containers. Package test/integration/volumes tests the same from a user's side, on whole clusters.
package steps
