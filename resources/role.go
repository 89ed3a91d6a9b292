package resources

import (
	"fmt"
	"strings"

	"mezzo/internal/errs"
)

// DefaultRole is the role of frameworks without one of their own, and of unreserved resources.
const DefaultRole = "*"

// ValidateRole returns an error unless role is a path such as "eng/web", or DefaultRole. Components
// must not be empty, ".", ".." or "*", begin with a dash, or contain white space or a delete
// character.
//
// Errors: errs.Invalid, with the role.
// Source: mesos docs on roles; the characters are those of common/roles.cpp.
func ValidateRole(role string) error {
	if role == DefaultRole {
		return nil
	}
	for part := range strings.SplitSeq(role, "/") {
		var why string
		switch {
		case role == "":
			why = "it is empty"
		case part == "":
			why = "it has a slash at an end or two in a row"
		case part == "." || part == ".." || part == DefaultRole:
			why = fmt.Sprintf("it has the component %q", part)
		case part[0] == '-':
			why = "a component begins with a dash"
		case strings.ContainsAny(part, "\t\n\v\f\r \x7f"):
			why = "it has white space or a delete character"
		default:
			continue
		}
		return fmt.Errorf("role %q: %s: %w", role, why, errs.Invalid)
	}
	return nil
}

// Within reports whether role equals ancestor or is a descendant of it. For example, "a/b" is within
// "a", but "ab" is not.
func Within(role, ancestor string) bool {
	return strings.HasPrefix(role, ancestor) &&
		(len(role) == len(ancestor) || role[len(ancestor)] == '/')
}
