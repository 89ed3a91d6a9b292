package containerizer

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/moby/sys/user"
	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// account is the user that a container's process runs as.
type account struct {
	specs.User
	home string
	name string // the host's name for the user, or its number; set only for the Unix user of an account
}

// The bounds of an account, which the spec of each container and the cache of scans keep.
const (
	maxGroups    = 1024
	maxHomeBytes = 4 << 10
)

// ids returns the IDs of the user and of all its groups.
func (a account) ids() []uint32 { return append([]uint32{a.UID, a.GID}, a.AdditionalGids...) }

// superuser is root, in any container.
var superuser = account{home: "/root"}

// needsLookup reports whether name must be resolved through /etc/passwd and /etc/group. The usual
// spellings of root need no lookup.
func needsLookup(name string) bool {
	switch name {
	case "", "root", "0", "root:root", "0:0":
		return false
	}
	return true
}

// findAccount returns the account of a user, given as "user" or "user:group", each by name or
// number. passwdFile and groupFile are the contents of /etc/passwd and /etc/group. A number need
// not be listed there.
func findAccount(name string, passwdFile, groupFile []byte) (account, error) {
	// GetExecUser would use root for an empty user or group, and ignore a second colon.
	if u, g, found := strings.Cut(name, ":"); u == "" || found && g == "" || strings.ContainsRune(g, ':') {
		return account{}, invalid("user %q must have the form user or user:group", name)
	}
	u, err := user.GetExecUser(name, &user.ExecUser{Home: "/"}, bytes.NewReader(passwdFile), bytes.NewReader(groupFile))
	if err != nil {
		return account{}, invalid("user %q: %v", name, err)
	}
	if len(u.Sgids) > maxGroups || len(u.Home) > maxHomeBytes {
		return account{}, invalid("user %q may be in %d groups, and its home may have %d bytes", name, maxGroups, maxHomeBytes)
	}
	a := account{home: u.Home}
	ids := append([]int{u.Uid, u.Gid}, u.Sgids...)
	for _, id := range ids {
		// IDs have 32 bits, so 1<<32 would wrap around to root. The highest value is reserved for
		// "no ID".
		if id < 0 || int64(id) >= math.MaxUint32 {
			return account{}, invalid("user %q: id %d is out of range", name, id)
		}
	}
	a.UID, a.GID = uint32(u.Uid), uint32(u.Gid)
	for _, id := range u.Sgids {
		a.AdditionalGids = append(a.AdditionalGids, uint32(id))
	}
	return a, nil
}

// withGroups returns a copy of a with additional supplementary groups, given by name or number.
// Names are looked up in groupFile, the contents of /etc/group.
func (a account) withGroups(groups []string, groupFile []byte) (account, error) {
	ids, err := user.GetAdditionalGroups(groups, bytes.NewReader(groupFile))
	if err != nil {
		return account{}, invalid("groups %q: %v", groups, err)
	}
	slices.Sort(ids)
	a.AdditionalGids = slices.Clone(a.AdditionalGids)
	for _, id := range ids {
		if gid := uint32(id); !slices.Contains(a.AdditionalGids, gid) {
			a.AdditionalGids = append(a.AdditionalGids, gid)
		}
	}
	return a, nil
}

// hasDefaultHome reports whether HOME of the running process p is that of its account, rather than a
// choice of the image or the task.
func hasDefaultHome(p *specs.Process, pid uint32) bool {
	passwd, _, _ := readAccounts(fmt.Sprintf("/proc/%d/root", pid)) // without the file, each user's home is /
	acct, err := findAccount(fmt.Sprint(p.User.UID), passwd, nil)
	return err == nil && slices.Contains(p.Env, "HOME="+acct.home)
}
