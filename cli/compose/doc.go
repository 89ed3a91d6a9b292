// Package compose turns a Compose file, or Marathon's JSON for an app, into a spec.Project. It runs on the
// user's machine, and resolves variables and files there. The server never reads a file for a project.
//
// Each key of a file is honoured, adapted or refused, and never ignored. The table in keys.go has an entry
// for every key of the Compose schema. Load walks the file along that table and reports what it finds. The
// other files translate the keys that the table marks as honoured, and add notes for single values.
//
// A service whose keys are all honoured behaves as under Docker Compose, except for the rows of differences.go.
//
// docs/design/compose.md#translating-a-file gives the reasons. The tables in docs/reference/compose.md are generated from keys.go and
// differences.go.
package compose
