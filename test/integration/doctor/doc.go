// Package doctor tests `mezzo doctor` and `mezzo admin profile` on a closed cluster of test/harness/netns, in which it breaks things on
// purpose. The faults that take long to find are in `make test-long`.
package doctor
