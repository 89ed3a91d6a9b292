package access

import (
	"cmp"

	"mezzo/api/mesos/ids"
	"mezzo/api/mezzo/teams"
)

// Caller is the authenticated identity of the program or person that sent a request. Package guard
// determines it, and Policy decides what it may do. The zero Caller is anonymous.
type Caller struct {
	// Principal is the name that the caller logged in with. It is empty for callers that
	// did not log in, and for containers. The orchestrator has the principal of a team.
	Principal string
	// Level is the caller's access level, which applies when no ACL rule matches. It is empty for
	// anonymous callers and for logins without a level.
	Level Level
	// Generation is the generation of the principal's login when the caller logged in. A change of the
	// login starts a new generation, which ends the tokens and streams of the old one; see package directory.
	Generation uint64
	// Session is the ID of the caller's browser session, which can be ended on its own. It is empty for other logins.
	Session string
	// Login is the ID of the login that has given the caller its token. `mezzo logout` ends it, and with it the tokens for agents
	// and the browser sessions that came from that token. It is empty for other callers.
	Login string
	// Local is true if the caller got its token as a trusted user of a master's machine. Principal is then
	// the name of that user's account.
	Local bool
	// User is the name of the caller's account on the server's machine. It is set only if the caller
	// did not log in and the server trusts that account. Such a caller may act for any principal.
	User string
	// Container is set if the caller presented a container's token. Rules and levels do not apply to
	// such a caller. It may act only on its own container and those nested in it.
	Container *Container
}

// Container identifies the container that a token was issued for.
type Container struct {
	Framework ids.FrameworkID
	Executor  ids.ExecutorID
	ID        ids.ContainerID // names the outermost container
}

// isTrusted reports whether c is a trusted user of the machine, with or without a token.
func (c Caller) isTrusted() bool { return c.User != "" || c.Local }

// nameInRules returns the principal that rules must name to apply to c. For a trusted user of the machine,
// that is the name of its account, as in the token that a master would issue to it.
func (c Caller) nameInRules() string { return cmp.Or(c.Principal, c.User) }

// Owner returns the name of c's login, or of its account if it is a trusted user. It is empty for an anonymous caller.
func (c Caller) Owner() string { return c.nameInRules() }

// IsTeam reports whether c is a team itself, for which the masters run services. No login yields such a caller.
func (c Caller) IsTeam() bool { return teams.Of(c.Principal) != "" }

// String names the caller for logs and errors.
func (c Caller) String() string {
	switch {
	case c.Container != nil:
		return "container " + string(c.Container.ID)
	case c.User != "":
		return "user " + c.User
	case c.Principal == "":
		return "anonymous"
	}
	return c.Principal
}

// Need is one permission that a request requires: an action on an object.
type Need struct {
	Action Action
	Object Object
}

// Object is the target of an action.
type Object struct {
	// Value is the name that rules are matched against: a role, user, principal, path or agent,
	// depending on the action. It is empty if the request concerns all objects or none in
	// particular. Only a rule whose object is the wildcard ANY can allow such a request.
	Value string
	// Owner is the principal that created the object, or empty if it has no owner.
	Owner string
	// Container is the outermost container that the request is about, if it is about one.
	Container ids.ContainerID
}
