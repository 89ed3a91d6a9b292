package containerizer

import (
	"context"
	"os"
)

// SandboxUser is the user whose privileges Spec.PopulateSandbox must use.
type SandboxUser struct {
	UID, GID uint32 // as the container sees them; files in the sandbox have these IDs on disk
	Name     string // the host's name for UID, if the container runs as the Unix user of its account
	// Namespace is a user namespace that maps UID and GID to HostUID and HostGID. It is nil if the container
	// has none, and is closed when PopulateSandbox returns.
	Namespace        *os.File
	HostUID, HostGID uint32
	// HostFiles must be called before the host's files are read as this user. It returns the paths that must be hidden then, or an
	// errs.Forbidden if the user is more powerful on the host than the container's grant allows.
	HostFiles func() (hidden []string, err error)
	// Charge makes a process's work count as the container's. It is nil if no isolator measures that.
	Charge func(pid int) error
}

// populate gives the sandbox to a user, and calls Spec.PopulateSandbox. That can happen before mapUsers, so
// populate creates a user namespace of its own.
func (c *Containerizer) populate(ctx context.Context, s *Spec, acct account) error {
	if err := chownSandbox(&Spec{Sandbox: s.Sandbox}, nil, acct); err != nil {
		return err
	}
	charge, err := prepareCharge(ctx, c.isolators, s)
	if err != nil {
		return err
	}
	user := SandboxUser{UID: acct.UID, GID: acct.GID, HostUID: acct.UID, HostGID: acct.GID, Charge: charge}
	user.HostFiles = func() ([]string, error) { return c.admitFetcher(s, acct) }
	if c.needsUnixUser(s) { // that user has the same IDs in the container and on the host
		user.Name = acct.name
	}
	if !c.mapsUsers(s) || c.needsUnixUser(s) {
		return s.PopulateSandbox(ctx, user)
	}
	mapping, err := c.hostIDs.Mapping(s.Tenant, []uint32{acct.UID, acct.GID})
	if err != nil {
		return err
	}
	users, err := newUserMapping(mapping, nil)
	if err != nil {
		return err
	}
	defer users.close()
	user.Namespace = users.namespace
	user.HostUID, user.HostGID = users.hostID(acct.UID), users.hostID(acct.GID)
	return s.PopulateSandbox(ctx, user)
}
