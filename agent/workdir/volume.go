package workdir

import (
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"path/filepath"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/resources"
)

// Volume returns where the data of a persistent volume is: below the work_dir, below the
// root of a disk of type PATH, or the whole disk for type MOUNT.
//
// Source: mesos slave/paths.cpp, getPersistentVolumePath.
func Volume(workDir string, v resources.Resource) string {
	root := workDir
	switch source := v.Disk().GetSource(); {
	case source == nil:
	case source.GetType() == v1.Resource_DiskInfo_Source_MOUNT:
		return source.GetMount().GetRoot()
	default:
		root = source.GetPath().GetRoot()
	}
	// A role has no blanks, but may have slashes.
	return filepath.Join(root, "volumes", "roles", strings.ReplaceAll(v.ReservedTo(), "/", " "), v.PersistenceID())
}

// HoldsVolumes reports whether dir is the directory of a role's persistent volumes.
func HoldsVolumes(dir string) bool {
	roles := filepath.Dir(dir)
	return filepath.Base(roles) == "roles" && filepath.Base(filepath.Dir(roles)) == "volumes"
}

// Owner identifies the owner of a named volume. Frameworks with the same role and principal share their
// named volumes.
type Owner struct{ Role, Principal string }

// OwnerOf returns the owner of the named volumes that a task or executor with these
// resources may use.
func OwnerOf(f *v1.FrameworkInfo, given []*v1.Resource) Owner {
	return Owner{Role: RoleOf(given), Principal: f.GetPrincipal()}
}

// RoleOf returns the role that a task's resources are allocated to: the master allows only
// one. It is "*" if none is set.
func RoleOf(given []*v1.Resource) string {
	for _, r := range given {
		if role := r.GetAllocationInfo().GetRole(); role != "" {
			return role
		}
	}
	return "*"
}

// NamedRoot returns the directory of all named volumes. No container may see it, because
// it has the volumes of all owners.
func NamedRoot(workDir string) string { return filepath.Join(workDir, "volumes", "named") }

// Named returns the directory of an owner's named volumes.
func Named(workDir string, o Owner) string {
	return filepath.Join(NamedRoot(workDir), escape("@"+o.Role), escape("@"+o.Principal))
}

// NamedOwner returns the owner whose directories below NamedRoot have these names. It
// returns only the beginning of a role or principal that is too long for a file name.
func NamedOwner(role, principal string) Owner { return Owner{unescape(role), unescape(principal)} }

// maxName is the longest file name that escape makes of a text alone. File systems allow
// 255 bytes.
const maxName = 200

// escape returns a file name for any text; different texts get different names.
func escape(text string) string {
	name := url.PathEscape(text)
	if len(name) <= maxName {
		return name
	}
	sum := sha256.Sum256([]byte(text))
	return name[:maxName/2] + "~" + hex.EncodeToString(sum[:])
}

func unescape(name string) string {
	text, err := url.PathUnescape(name)
	if err != nil {
		text = name
	}
	return strings.TrimPrefix(text, "@")
}
