// Package snapshot keeps copies of directories in kopia repositories.
package snapshot

import (
	_ "github.com/kopia/kopia/repo/blob/filesystem"
	_ "github.com/kopia/kopia/repo/blob/s3"
	_ "github.com/kopia/kopia/repo/maintenance"
	_ "github.com/kopia/kopia/snapshot/restore"
	_ "github.com/kopia/kopia/snapshot/snapshotmaintenance"
	_ "github.com/kopia/kopia/snapshot/upload"
)
