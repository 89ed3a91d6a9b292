// Package projquota limits the disk usage of a directory with file system project quotas. A write
// beyond the limit fails with EDQUOT.
//
// On a file system with project quotas (ext4, XFS), every file carries a numeric project ID, and
// usage is accounted per ID. Assign gives a directory an ID, which new files in it inherit. Limit
// sets the quota for that ID.
//
// An ID is free if the file system reports no usage for it, so there is no state to recover after an
// agent restart.
//
// Source: quotactl_fd(2), ioctl_fsgetxattr(2); Linux fs/quota, fs/ext4, fs/xfs.
package projquota
