// Package backup tests backups, restores, and the export and import of volumes with the built program, on
// clusters of package netns. `make test-long` runs the stories that take minutes.
package backup
