// Package tenantfs handles the files that tenants control: images, sandboxes, volumes and archives. The agent touches them
// as root, and the defaults of Go's and containerd's libraries are not made for that. They mount where every user can
// look, hold a descriptor for each level of a tree, cross mounts, and unpack without a limit.
//
//	to                                      use
//	look into an image                      Examine
//	mount an image as a container's root    AsRoot, DenyDevices
//	visit, measure, copy or remove a tree   Walk, Size, Copy, RemoveAll, Empty
//	read or change a tree name by name      OpenDir
//	pack, unpack or check an archive        package tarball
//	read one file or directory for a caller package files
//
// # Invariants
//
//  1. A tree may have any depth. A call holds at most maxOpenLevels+2 of its directories open. Each Dir is
//     one descriptor, so its caller must limit the depth.
//  2. No call follows a symlink inside a tree or enters another mount, also if a task changes the tree meanwhile. The
//     path of the tree itself must be the daemon's own, or be given relative to an os.Root.
//  3. The errors of RemoveAll, Empty and Size name no file inside the tree.
//
// A test in internal/lint keeps other packages from calling the libraries. See docs/design/security.md#files-of-tenants.
package tenantfs
