package grant

import (
	"fmt"
	"regexp"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/mezzo/shares"
)

// unixUserForm matches NAME, UID and UID:GID. A number has only one spelling, and is never 0.
var unixUserForm = regexp.MustCompile(`^([A-Za-z_][A-Za-z0-9_.-]*|[1-9][0-9]{0,9}(:[1-9][0-9]{0,9})?)$`)

// CheckUnixUser returns an error unless an account may have this Unix user. Only an agent knows which other users are as powerful
// as root, and refuses them at the launch.
//
// Errors: errs.Invalid.
func CheckUnixUser(user string) error {
	switch {
	case user == "root" || user == MasterUser || user == "0" || strings.HasPrefix(user, "0:") || strings.HasSuffix(user, ":0"):
		return fmt.Errorf("the Unix user %.40q is equal to root; choose an ordinary user: %w", user, errs.Invalid)
	case !unixUserForm.MatchString(user):
		return fmt.Errorf("%.40q is not a Unix user: give its name, its UID, or UID:GID: %w", user, errs.Invalid)
	}
	return nil
}

// DefaultUser returns the user of a container that has no image and names no user. frameworkUser is the user of its framework.
func (g *Grant) DefaultUser(frameworkUser string) string {
	if name, _, _ := strings.Cut(g.GetUnixUser(), ":"); name != "" {
		return name
	}
	return frameworkUser
}

// CanActAs reports whether the account of g may act on the host's files as the tasks of other do. An account without a Unix user
// is not tied to one, and an account's own earlier grants get its present Unix user at each launch.
func (g *Grant) CanActAs(other *Grant) bool {
	return g.GetUnixUser() == "" || g.GetUnixUser() == other.GetUnixUser() || g.GetHost().GetPrincipal() == other.GetHost().GetPrincipal()
}

// EnclosingPath returns the outermost shared path that g allows, that contains the share with this name, and that is root or lies
// below root. It returns "" if there is none, or if g has no Unix user: only that user's permissions make a path below safe.
func (g *Grant) EnclosingPath(share, root string) string {
	if g.GetUnixUser() == "" {
		return ""
	}
	for _, name := range shares.Enclosing(share) {
		if path := strings.TrimPrefix(name, shares.PathPrefix); len(path) >= len(root) && g.Allows(name) {
			return path
		}
	}
	return ""
}

// OtherIdentity returns the error for a task that is tied to a Unix user, and asks for another identity. asked describes that
// identity, such as `the user "root"`.
//
// The result has the class errs.Forbidden.
func OtherIdentity(unixUser, asked string) error {
	return fmt.Errorf("remove %s, because a task that uses the host's files or shared storage runs only as its account's Unix user "+
		"%s, with that user's groups: %w", asked, unixUser, errs.Forbidden)
}
