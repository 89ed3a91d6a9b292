package sandbox

import "mezzo/internal/tenantfs"

// Limit returns the limits for a task that requested the given disk space. Inodes are limited too,
// because a task could otherwise exhaust them with empty files. A task gets 64 inodes per MiB, which
// is ext4's default ratio, plus 10,000, which is enough to unpack most programs.
func Limit(bytes int64) tenantfs.Use {
	return tenantfs.Use{Bytes: bytes, Files: 10_000 + 64*(bytes>>20)}
}
