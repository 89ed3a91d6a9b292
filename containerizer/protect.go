package containerizer

import (
	"fmt"
	"os"
	"slices"

	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/wire/grant"
	"mezzo/containerizer/speccheck"
)

// This file keeps containers away from the cluster's keys, sockets and state (see package protected), unless their grant has a
// feature that is equal to root.

// clusterAccounts returns the accounts of parseAccounts, with the users and groups that control the cluster. It also returns the
// protected paths.
func (c *Containerizer) clusterAccounts(containerPasswd []byte) (a speccheck.Accounts, paths []string, err error) {
	if a, err = parseAccounts(containerPasswd); err != nil {
		return a, nil, err
	}
	set, err := c.protected.Find()
	a.ClusterUIDs, a.ClusterGIDs = set.UIDs, set.GIDs
	return a, set.Paths, err
}

// accountsFor returns the accounts that decide about the user of a container, and the paths to hide from it. With an image, the
// container sees no files of the host, so the search for masters is not needed.
func (c *Containerizer) accountsFor(image bool, containerPasswd []byte) (a speccheck.Accounts, paths []string, err error) {
	if image {
		a, err = parseAccounts(containerPasswd)
		return a, nil, err
	}
	return c.clusterAccounts(containerPasswd)
}

// EqualsRoot reports whether a task without an image that runs as this user, by name or number, needs the feature grant.Root. In
// doubt it returns true.
func (c *Containerizer) EqualsRoot(user string) bool {
	a, _, err := c.clusterAccounts(nil)
	return err != nil || a.RootPower(hostAccount(user).UID) != ""
}

// admitFetcher implements SandboxUser.HostFiles.
func (c *Containerizer) admitFetcher(s *Spec, acct account) (hidden []string, err error) {
	g := s.Terms.Grant
	if g.Allows(grant.Root) {
		return c.hidden, nil
	}
	a, paths, err := c.clusterAccounts(nil)
	if err == nil && !c.mapsUsers(s) && !c.needsUnixUser(s) { // admitUnixUser has checked that user
		err = speccheck.Fetcher(g, acct.User, a)
	}
	return slices.Concat(c.hidden, paths), err
}

// checkExposure returns an error if the open file or directory f is protected or contains something protected, unless g allows a
// feature. verb says what the container does with f.
//
// Errors: errs.Forbidden.
func (c *Containerizer) checkExposure(g *grant.Grant, feature, verb string, f *os.File) error {
	const change = "use another path"
	if g.Allows(feature) {
		return nil
	}
	path, err := os.Readlink(source{File: f}.procPath())
	if err != nil {
		return err
	}
	// A path through /proc/PID/root leads into another container, where the same path names another file.
	opened, err := f.Stat()
	if err != nil {
		return err
	}
	if named, err := os.Stat(path); err != nil || !os.SameFile(opened, named) {
		return g.CheckHostAdvising(feature, fmt.Sprintf("it %s a file outside the host's directories", verb), change)
	}
	set, err := c.protected.Find()
	if err != nil {
		return err
	}
	set.Paths = append(set.Paths, c.hidden...)
	exposed, err := set.ExposedBy(path)
	if err != nil || exposed == "" {
		return err
	}
	return g.CheckHostAdvising(feature, fmt.Sprintf("it %s %.200q, which exposes %s", verb, path, exposed), change)
}

// hideProtected hides paths from a container without an image. It masks most of them. A directory that contains the sandbox gets an
// empty tmpfs instead, in which the runtime then creates the sandbox's mount point.
func hideProtected(s *Spec, o *specs.Spec, paths []string) {
	sandbox := withSymlinkTargets([]string{s.Sandbox})
	isMounted := func(p string) bool {
		return slices.ContainsFunc(s.Mounts, func(m Mount) bool { return within(p, m.Target) })
	}
	for _, p := range paths {
		switch {
		case inKernelDir(p), isMounted(p), slices.ContainsFunc(paths, func(outer string) bool { return isBelow(p, outer) }):
			// The container does not see the host's p.
		case slices.ContainsFunc(sandbox, func(dir string) bool { return within(dir, p) }):
			coverAboveSandbox(s, o, p)
		default:
			o.Linux.MaskedPaths = append(o.Linux.MaskedPaths, p)
		}
	}
}
