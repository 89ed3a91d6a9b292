package speccheck

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/moby/sys/user"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/wire/grant"
	"mezzo/network/wiring"
)

// Accounts give names to numeric users. They may be empty if NeedsAccounts is false.
type Accounts struct {
	Host       []user.User  // the host's /etc/passwd
	HostGroups []user.Group // the host's /etc/group
	Container  []user.User  // the container's /etc/passwd, which the tenant controls

	// ClusterUIDs and ClusterGIDs are the users and groups that control the cluster's files on the host, such as a master's work_dir.
	ClusterUIDs, ClusterGIDs []uint32

	// UnixUser is the only identity that the container may have. It is nil unless the grant has a Unix user, and the container
	// uses the host's files or shared storage.
	UnixUser *UnixUser
}

// UnixUser is the Unix user of an account, as the host's accounts describe it.
type UnixUser struct {
	Name string // as in the grant
	specs.User
}

// Groups returns the IDs of all the user's groups.
func (u *UnixUser) Groups() []uint32 { return append([]uint32{u.GID}, u.AdditionalGids...) }

// check returns an error unless a process with the IDs p has no other rights than u. u may be nil, which allows all IDs.
func (u *UnixUser) check(p specs.User) error {
	if u == nil {
		return nil
	}
	if p.UID != u.UID {
		return grant.OtherIdentity(u.Name, fmt.Sprint("the user with the UID ", p.UID))
	}
	for _, gid := range append([]uint32{p.GID}, p.AdditionalGids...) {
		if !slices.Contains(u.Groups(), gid) {
			return grant.OtherIdentity(u.Name, fmt.Sprint("the group with the GID ", gid))
		}
	}
	return nil
}

// NeedsAccounts reports whether the verdict on a container's user can depend on Accounts.
func NeedsAccounts(g *grant.Grant, image bool) bool {
	return !image || !g.AllowsAllUsers()
}

// Setting describes the container in which a user runs.
type Setting struct {
	Image  bool // it has an image, and does not run on the host's files
	Mapped bool // it has a user namespace
}

func settingOf(s *specs.Spec) Setting {
	return Setting{Image: HasImage(s), Mapped: hasNamespace(s, specs.UserNamespace)}
}

// NoGroup is the group that has no rights on the host.
const NoGroup = 65534

// User returns an error unless g lets a process run as u. Container and Process call it. The containerizer
// also calls it before it fetches files as u. what names the process in the error: "it", or "its check".
//
// Errors: errs.Forbidden.
func User(g *grant.Grant, u specs.User, in Setting, a Accounts, what string) error {
	if err := a.UnixUser.check(u); err != nil {
		return err
	}
	if err := g.CheckUser(a.namesOf(g, u.UID, in), fmt.Sprintf("%s would run as uid %d", what, u.UID)); err != nil {
		return err
	}
	return hostUser(g, u, in, a, what)
}

// hostUser checks the powers that a user has over the host's files. A group that the host does not give
// to the user counts as root, because groups such as disk or docker are as powerful.
func hostUser(g *grant.Grant, u specs.User, in Setting, a Accounts, what string) error {
	if in.Image && a.UnixUser == nil {
		return nil
	}
	if power := a.RootPower(u.UID); power != "" {
		return g.CheckHost(grant.Root, what+" would run on the host's files as "+power)
	}
	own := a.hostGroupsOf(u.UID)
	for _, gid := range append([]uint32{u.GID}, u.AdditionalGids...) {
		if gid != NoGroup && !slices.Contains(own, int(gid)) {
			return g.CheckHost(grant.Root, fmt.Sprintf("%s would have group %d on the host's files, which uid %d is not in", what, gid, u.UID))
		}
	}
	return nil
}

// rootGroups lists the groups whose members can become root on common distributions, or read what only root should: disks,
// password hashes and the daemons' logs.
var rootGroups = []string{
	grant.MasterUser, "root", "sudo", "wheel", "admin", "docker", "containerd", "lxd", "incus-admin", "libvirt", "disk", "kmem", "shadow",
	"adm", "systemd-journal", "google-sudoers",
}

// rootUsers lists the system accounts that can become root. polkitd owns the rules for who may start a service as root, the system
// bus tells polkit who is asking, and _apt verifies the packages that root installs.
var rootUsers = []string{"polkitd", "messagebus", "dbus", "_apt"}

// RootPower describes a user of the host that is as powerful as root, such as "uid 1000, who is in the group sudo". It returns ""
// for an ordinary user.
//
// The groups of the account count even if a process does not get them. The process could still edit the user's ~/.ssh or ~/.profile.
func (a Accounts) RootPower(uid uint32) string {
	switch {
	case uid == 0:
		return "root"
	case slices.Contains(a.ClusterUIDs, uid) || slices.Contains(names(a.Host, uid), grant.MasterUser):
		return fmt.Sprintf("uid %d, who controls the cluster's files", uid)
	}
	for _, name := range names(a.Host, uid) {
		if slices.Contains(rootUsers, name) {
			return fmt.Sprintf("%s, who can become root", name)
		}
	}
	own := a.hostGroupsOf(uid)
	for _, group := range a.HostGroups {
		if slices.Contains(rootGroups, group.Name) && slices.Contains(own, group.Gid) {
			return fmt.Sprintf("uid %d, who is in the group %s", uid, group.Name)
		}
	}
	for _, gid := range own {
		if gid == 0 || slices.Contains(a.ClusterGIDs, uint32(gid)) {
			return fmt.Sprintf("uid %d, whose group %d has access to the cluster's files", uid, gid)
		}
	}
	return ""
}

// Fetcher returns an error unless g lets the fetcher read the host's files as u, the user of a container without a user namespace.
//
// Errors: errs.Forbidden.
func Fetcher(g *grant.Grant, u specs.User, a Accounts) error {
	isHostGroup := slices.ContainsFunc(a.HostGroups, func(group user.Group) bool { return int64(group.Gid) == int64(u.GID) })
	if u.GID != 0 && !isHostGroup && !slices.Contains(a.ClusterGIDs, u.GID) { // only the image knows the group
		u.GID = NoGroup
	}
	u.AdditionalGids = nil // the fetcher gets those of the host's account instead
	return hostUser(g, u, Setting{}, a, "the task has no user namespace, so its fetcher")
}

// namesOf returns all names of a user.
//
// The tenant writes the container's /etc/passwd, so a name from there can allow a user only if that gains
// nothing: the number is not root's, and either no account of the host has it, or it never reaches the host.
// For example, a rule that allows "postgres" works although the image's 999 is the host's "polkitd".
func (a Accounts) namesOf(g *grant.Grant, uid uint32, in Setting) grant.User {
	host, container := names(a.Host, uid), names(a.Container, uid)
	if uid == 0 {
		return grant.User{Trusted: append([]string{"root"}, host...), Untrusted: container}
	}
	isolated := in.Mapped && !g.Allows(grant.Paths) && !g.Allows(grant.URIs)
	if in.Image && (isolated || len(host) == 0) {
		return grant.User{UID: uid, Trusted: append(container, host...)}
	}
	return grant.User{UID: uid, Trusted: host, Untrusted: container}
}

// names returns the names that accounts give to uid. It leaves out names that are numbers, because a
// number in a rule always means that uid.
func names(accounts []user.User, uid uint32) (list []string) {
	for _, u := range accounts {
		if int64(u.Uid) == int64(uid) && strings.Trim(u.Name, "0123456789") != "" {
			list = append(list, u.Name)
		}
	}
	return list
}

// hostGroupsOf returns the groups that the host gives to a user.
func (a Accounts) hostGroupsOf(uid uint32) (gids []int) {
	if a.UnixUser != nil && a.UnixUser.UID == uid { // an admin may have named a group that /etc/passwd does not
		for _, gid := range a.UnixUser.Groups() {
			gids = append(gids, int(gid))
		}
	}
	for _, u := range a.Host {
		if int64(u.Uid) != int64(uid) {
			continue
		}
		gids = append(gids, u.Gid)
		for _, g := range a.HostGroups {
			if slices.Contains(g.List, u.Name) {
				gids = append(gids, g.Gid)
			}
		}
	}
	return gids
}

// user checks the user of the container's first process.
func (c checker) user() error {
	touchesFiles := !HasImage(c.s) || slices.ContainsFunc(slices.Collect(maps.Values(c.f.Staged)), c.f.OfHost)
	if c.g.GetUnixUser() != "" && touchesFiles && c.f.Accounts.UnixUser == nil {
		return refuse("uses the host's files without the Unix user of its account")
	}
	if err := User(c.g, c.s.Process.User, settingOf(c.s), c.f.Accounts, "it"); err != nil {
		return err
	}
	return cmp.Or(proxyUser(c.g, c.s, c.s.Process), keepsUser(c.g, c.s, c.s.Process))
}

// proxyUser keeps p, a process in the container s, from posing as the HTTPS proxy. On the host's network, the firewall would let it
// reach the backends of all sites, which trust the visitor's address in its requests.
func proxyUser(g *grant.Grant, s *specs.Spec, p *specs.Process) error {
	isItself := func(m specs.LinuxIDMapping) bool { return m.HostID == p.User.UID } // as for the Unix user of an account
	isMapped := hasNamespace(s, specs.UserNamespace) && !slices.ContainsFunc(s.Linux.UIDMappings, isItself)
	if p.User.UID != wiring.ProxyUser || isMapped || hasNamespace(s, specs.NetworkNamespace) {
		return nil
	}
	return g.CheckHost(grant.Root, fmt.Sprintf("it would use the host's network as uid %d, which belongs to the HTTPS proxy", p.User.UID))
}

// impersonating lists the capabilities with which a process can become another user, or act as one.
var impersonating = []string{"CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID", "CAP_SETGID", "CAP_SETUID"}

func isImpersonating(capability string) bool { return slices.Contains(impersonating, capability) }

// mustKeepUser reports whether p, a process in the container s, must not have impersonating capabilities. A
// user other than root loses its capabilities when it executes a program, with two exceptions. A program with
// the file capability SETUID could become a banned user. And the runtime starts the program while it still has
// them, so on the host's files it would start one that only root may reach.
func mustKeepUser(g *grant.Grant, s *specs.Spec, p *specs.Process) bool {
	mayBeAnyone := g.AllowsAllUsers() && g.GetUnixUser() == "" && (HasImage(s) || g.Allows(grant.Root))
	return p.User.UID != 0 && p.Capabilities != nil && !mayBeAnyone
}

// Confine takes the capabilities from p, a process in the container s, with which it could act as a user that
// g forbids. They stay in the bounding set, so that programs with file capabilities still start.
//
// Root is never confined. An extra process begins as a copy of the first, so root gets these capabilities back.
func Confine(g *grant.Grant, s *specs.Spec, p *specs.Process) {
	if p.User.UID == 0 {
		p.Capabilities = unconfined(p.Capabilities)
	}
	if !mustKeepUser(g, s, p) {
		return
	}
	caps := *p.Capabilities
	caps.Permitted = slices.DeleteFunc(slices.Clone(caps.Permitted), isImpersonating)
	caps.Effective = slices.DeleteFunc(slices.Clone(caps.Effective), isImpersonating)
	p.Capabilities = &caps
}

// unconfined returns c as it was before Confine.
func unconfined(c *specs.LinuxCapabilities) *specs.LinuxCapabilities {
	if c == nil {
		return nil
	}
	caps := *c
	for _, name := range c.Bounding {
		if isImpersonating(name) && !slices.Contains(c.Permitted, name) {
			caps.Permitted = append(slices.Clip(caps.Permitted), name)
			caps.Effective = append(slices.Clip(caps.Effective), name)
		}
	}
	return &caps
}

// keepsUser checks that p, a process in the container s, was confined.
func keepsUser(g *grant.Grant, s *specs.Spec, p *specs.Process) error {
	if mustKeepUser(g, s, p) && slices.ContainsFunc(held(p.Capabilities), isImpersonating) {
		return refuse("could change its user")
	}
	return nil
}

// Process returns an error if p, an extra process in the running container s, would exceed g. The
// container has passed Container, so p may have whatever its first process has, including its user.
//
// Errors: errs.Forbidden.
func Process(g *grant.Grant, s *specs.Spec, p *specs.Process, a Accounts) error {
	if err := g.CheckPresent(); err != nil {
		return err
	}
	first := s.Process
	rest := *p
	rest.Args, rest.Env, rest.Cwd = first.Args, first.Env, first.Cwd
	rest.Terminal, rest.ConsoleSize = first.Terminal, first.ConsoleSize
	rest.User.UID, rest.User.GID, rest.User.AdditionalGids = first.User.UID, first.User.GID, first.User.AdditionalGids
	rest.Capabilities = first.Capabilities
	most := first.Capabilities
	if p.User.UID == 0 {
		most = unconfined(most)
	}
	if s.Root == nil || s.Linux == nil || !reflect.DeepEqual(&rest, first) || !isSubset(p.Capabilities, most) {
		return refuse("has a process with other privileges than its first")
	}
	const what = "the process"
	switch {
	case reflect.DeepEqual(p.User, first.User):
		return nil
	case p.User.UID == first.User.UID:
		return cmp.Or(a.UnixUser.check(p.User), hostUser(g, p.User, settingOf(s), a, what))
	}
	if err := User(g, p.User, settingOf(s), a, what); err != nil {
		return err
	}
	return cmp.Or(proxyUser(g, s, p), keepsUser(g, s, p))
}
