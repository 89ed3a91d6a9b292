// Package python runs the tests and the type checks of the Python package in client/python. It installs that package with pip,
// and runs pytest as a member of a closed cluster (test/harness/netns). All its tests are long ones.
package python
