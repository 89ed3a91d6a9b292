// Package fetch downloads the URIs of a task's command into its sandbox before the task starts. It
// supports HTTP, HTTPS, FTP, local files and, through a Hadoop client, HDFS and S3.
//
// A file is named after the URI's output_file, or else the last element of its path. Archives are
// unpacked into the directory of that file, unless the URI sets executable=true or extract=false. As in
// Mesos, the archive itself stays in the sandbox only if it did not come through the cache. If a URI
// ends in "#sha256:<hex>" or "#sha512:<hex>", only content with that checksum is accepted.
//
// # Workers
//
// The agent itself neither downloads nor unpacks. For each step it starts a worker: a copy of its own
// program that runs as the task's user, without capabilities, and sees only what the step needs
// (package jail). Only the host's root keeps one capability, to read the local files of other users.
// The agent keeps the cache, and treats a worker's messages as untrusted input.
//
//	step                         the worker sees
//	download from a server       the network, and the sandbox or a pipe to the cache
//	download from disk, Hadoop   also the host's files, except those of the agent
//	unpack, copy from the cache  the sandbox, and the one cached file
//
// # Invariants
//
//  1. All access to a sandbox goes through an os.Root, and existing files are replaced rather than
//     overwritten in place, so no file name, link or sequence of archives can cause a write outside
//     the sandbox. Symlinks in an archive are created with their targets unchanged, since the task
//     could create the same ones, but a symlink that points outside is never followed.
//  2. Files are read and written with the permissions of the task's user, not those of the agent.
//  3. A cached file is immutable, and is not evicted while it is in use. It belongs to one URI, one
//     principal and one user, is never refreshed, and is discarded when the agent restarts.
//  4. The parts of a URI that may be secret (user info, query and fragment) never appear in an
//     error, message or log.
//  5. A download gets its final name only when it is complete, and no partial or temporary file
//     remains when Fetch returns.
//
// Errors wrap errs.Invalid or errs.Unsupported for URIs that this agent can't fetch, errs.NotFound
// for missing content, errs.Unavailable if a retry may succeed, errs.Corrupt for a wrong checksum or
// damaged archive, and errs.Exhausted for content that exceeds a limit. Operating system errors,
// such as a full disk, wrap none of these classes.
package fetch
