// Package atomicfile replaces files so that readers, and a process that restarts after a crash, find
// either the old or the new content. The temporary file of a killed writer is removed when the write
// is repeated.
package atomicfile
