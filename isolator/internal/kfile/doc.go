// Package kfile parses the text files in which the kernel reports counters: cgroup v2 files with
// one number or with "key value" lines, and pressure (PSI) files.
//
// An agent reads about ten such files per container and sample, so the parsers do not allocate
// unless the input is malformed. All errors wrap errs.Corrupt.
//
//mezzo:pure package
package kfile
