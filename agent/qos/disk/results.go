package disk

import (
	"encoding/hex"
	"path/filepath"

	"mezzo/internal/tenantfs"
)

// ShareProject moves the sandbox of an ended task from its own project into the common project of its tenant, so that the number of project
// IDs does not limit the results that an agent keeps. It reports whether the sandbox's ID is free now. It is not if the sandbox contains
// symlinks, which can't change their project. tenantHash is the hash after which commonProject names its directory.
func (m *Manager) ShareProject(dir, tenantHash string) bool {
	projects := m.cfg.Projects
	own, err := projects.Of(dir)
	if err != nil || !projects.IsOwn(own) {
		return false
	}
	common, _ := projects.Of(filepath.Join(m.cfg.WorkDir, "meta", "tenants", hex.EncodeToString([]byte(tenantHash)))) // 0 after an error
	if common == 0 {
		common = projects.Shared()
	}
	if projects.Assign(dir, common) != nil {
		return false
	}
	used, _, err := projects.Get(own)
	return err == nil && used == tenantfs.Use{}
}
