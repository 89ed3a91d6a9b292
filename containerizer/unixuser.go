package containerizer

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"unsafe"

	"github.com/moby/sys/user"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
	"mezzo/api/wire/grant"
	"mezzo/containerizer/speccheck"
	"mezzo/internal/setns"
	"mezzo/internal/tasktool"
)

// If a grant has a Unix user, a container that uses the host's files or shared storage runs as that user, whatever its image says.
// This file finds the user in the host's accounts, and package speccheck refuses each process with another identity.
// See docs/design/security.md#unix-users.

// needsUnixUser reports whether a container must run as the Unix user of its account.
func (c *Containerizer) needsUnixUser(s *Spec) bool {
	if s.Terms.Grant.GetUnixUser() == "" {
		return false
	}
	return s.Image == "" || s.PopulatesFromHost || len(c.hostTargets(s)) > 0
}

// hostTargets returns where a container mounts files of the host, or shared storage.
func (c *Containerizer) hostTargets(s *Spec) (targets []string) {
	given := c.givenFiles(s, nil)
	for _, m := range s.Mounts {
		if m.Share != nil || m.Source != "" && m.Bundle == "" && given.OfHost(m.described()) {
			targets = append(targets, m.Target)
		}
	}
	return targets
}

// hostAccountFiles has the contents of the host's /etc/passwd and /etc/group.
type hostAccountFiles struct{ passwd, group []byte }

// find returns the account of a Unix user that is given as NAME, UID or UID:GID. A UID need not be listed, as with LDAP. It then
// has no group but the given one.
func (h hostAccountFiles) find(unixUser string) (account, error) {
	name, _, hasGroup := strings.Cut(unixUser, ":")
	acct, err := findAccount(name, h.passwd, h.group)
	if err != nil {
		return account{}, invalid("this agent has no user %s, which is the account's Unix user; add that user to /etc/passwd, "+
			"or let an admin give the account a UID:GID with `mezzo user set`", unixUser)
	}
	if acct.UID == 0 {
		return account{}, fmt.Errorf("the account's Unix user %s is root on this agent; choose an ordinary user: %w", unixUser, errs.Forbidden)
	}
	acct.name = strconv.FormatUint(uint64(acct.UID), 10)
	listed, _ := user.ParsePasswdFilter(bytes.NewReader(h.passwd), func(u user.User) bool { return u.Uid == int(acct.UID) })
	if len(listed) > 0 {
		acct.name = listed[0].Name
	} else {
		acct.GID = speccheck.NoGroup
	}
	if hasGroup {
		withGroup, err := findAccount(unixUser, h.passwd, h.group)
		acct.GID = withGroup.GID
		return acct, err
	}
	return acct, nil
}

// asked returns the IDs of a process that is tied to own, and names a user and further groups. Each may be empty. The names are those
// of the host. The caller must let package speccheck judge the result.
func (h hostAccountFiles) asked(own *speccheck.UnixUser, name string, groups []string) (specs.User, error) {
	acct := account{User: own.User}
	if name != "" {
		named, err := findAccount(name, h.passwd, h.group)
		if err != nil {
			return specs.User{}, grant.OtherIdentity(own.Name, fmt.Sprintf("the user %.40q", name))
		}
		acct.UID = named.UID
		if strings.Contains(name, ":") && named.GID != own.GID {
			acct.GID, acct.AdditionalGids = named.GID, own.Groups()
		}
	}
	acct, err := acct.withGroups(groups, h.group)
	if err != nil {
		return specs.User{}, grant.OtherIdentity(own.Name, fmt.Sprintf("the groups %.40q", groups))
	}
	return acct.User, nil
}

// readHostAccounts returns the host's account files, and what clusterAccounts does.
func (c *Containerizer) readHostAccounts() (h hostAccountFiles, a speccheck.Accounts, protected []string, err error) {
	if h.passwd, h.group, err = readAccounts("/"); err != nil {
		return h, a, nil, fmt.Errorf("read the host's accounts: %w", err)
	}
	a, protected, err = c.clusterAccounts(nil)
	return h, a, protected, err
}

// admitUnixUser sets the user in base to the Unix user of the container's account. Like admitUser, it checks the users that the
// container and its checks name.
func (c *Containerizer) admitUnixUser(s *Spec, base *launchBase) error {
	g := s.Terms.Grant
	host, accounts, protected, err := c.readHostAccounts()
	if err != nil {
		return err
	}
	if base.acct, err = host.find(g.GetUnixUser()); err != nil {
		return err
	}
	accounts.UnixUser = &speccheck.UnixUser{Name: g.GetUnixUser(), User: base.acct.User}
	admit := func(name string, groups []string, what string) (specs.User, error) {
		u, err := host.asked(accounts.UnixUser, name, groups)
		if err != nil {
			return u, err
		}
		return u, speccheck.User(g, u, speccheck.Setting{}, accounts, what)
	}
	if base.acct.User, err = admit(s.User, s.Groups, "it"); err != nil {
		return err
	}
	for _, name := range s.CheckUsers {
		if _, err := admit(name, nil, "its check"); err != nil {
			return err
		}
	}
	base.accounts, base.user = accounts, base.acct.name
	if s.Image == "" && accounts.RootPower(base.acct.UID) == "" {
		base.protected = protected
	}
	return nil
}

// processOfUnixUser is authorizedProcess for a container that is tied to a Unix user. Its first process has that user's IDs.
func (c *Containerizer) processOfUnixUser(s ExecSpec, o *specs.Spec, pid uint32, unixUser string) (*specs.Process, error) {
	name := s.User
	s.User = "" // process would look for it in the image
	p, err := s.process(o.Process, pid)
	if err != nil {
		return nil, err
	}
	s.setWorkingDir(p, speccheck.HasImage(o), true /* hasUnixUser */)
	var accounts speccheck.Accounts
	if name != "" {
		var host hostAccountFiles
		if host, accounts, _, err = c.readHostAccounts(); err != nil {
			return nil, err
		}
		accounts.UnixUser = &speccheck.UnixUser{Name: unixUser, User: o.Process.User}
		if p.User, err = host.asked(accounts.UnixUser, name, nil); err != nil {
			return nil, err
		}
	}
	return p, speccheck.Process(s.Grant, o, p, accounts)
}

// enterAsUnixUser lets p, the first process of a container with an image, enter a working directory on the host's files by itself.
// The runtime would create and enter that directory before it becomes the task's user, and so with the wrong permissions.
// Without a user namespace those are root's, so p enters any directory by itself: a symlink could lead to the host's files.
func (c *Containerizer) enterAsUnixUser(s *Spec, p *specs.Process) {
	if s.Image != "" && (withinAny(p.Cwd, c.hostTargets(s)) || !c.mapsUsers(s) && p.Cwd != "/") {
		p.Env = mergeEnv(p.Env, []string{labels.ExecWorkingDir + "=" + p.Cwd})
		p.Args, p.Cwd = tasktool.InDirectory(p.Cwd, p.Args), "/"
	}
}

// descendAs is descend with the permissions of a Unix user. So a mount can't skip a directory that the user may not enter, and
// a symlink leads nowhere that the user could not go anyway.
func descendAs(u *speccheck.UnixUser, dir *os.File, m Mount) (f *os.File, err error) {
	defer dir.Close()
	err = asUser(u.User, func() (err error) {
		f, err = descend(dir, m)
		return err
	})
	return f, err
}

// asUser calls do on a thread that has only the permissions of u on files. The IDs are those of the host.
func asUser(u specs.User, do func() error) error {
	return setns.OnSpareThread(func() error {
		groups := append([]uint32{u.GID}, u.AdditionalGids...)
		// The wrapper of setgroups would change all threads.
		if _, _, e := unix.RawSyscall(unix.SYS_SETGROUPS, uintptr(len(groups)), uintptr(unsafe.Pointer(&groups[0])), 0); e != 0 {
			return os.NewSyscallError("setgroups", e)
		}
		// With its fsuid, the thread loses the capabilities that override the modes of files.
		if err := errors.Join(unix.Setfsgid(int(u.GID)), unix.Setfsuid(int(u.UID))); err != nil {
			return err
		}
		if now, _ := unix.SetfsuidRetUid(-1); now != int(u.UID) { // setfsuid reports no failure
			return fmt.Errorf("can't act as the user with the UID %d", u.UID)
		}
		return do()
	})
}
