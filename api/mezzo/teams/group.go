package teams

import "strings"

// groupPrefix has a colon, which the name of an account can't have.
const groupPrefix = "group:"

// GroupMember returns the name under which a group of the identity provider is a member of teams, such as "group:dev".
func GroupMember(group string) string { return groupPrefix + group }

// GroupOf is the inverse of GroupMember. It returns false for the name of any other member.
func GroupOf(member string) (group string, ok bool) { return strings.CutPrefix(member, groupPrefix) }
