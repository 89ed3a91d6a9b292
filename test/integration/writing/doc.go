// Package writing follows docs/frameworks/writing.md: it takes both frameworks from that page, builds them outside this module, and
// runs them on a secured cluster.
package writing
