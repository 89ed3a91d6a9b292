package access

import "mezzo/api/ids"

// Caller is the program or person that sent a request, as far as the server could check.
// The zero Caller did not log in.
type Caller struct {
	// Principal is the name that the caller logged in with. It is empty for callers that
	// did not log in, and for containers.
	Principal string
	// Level decides what no rule decides. It is empty for callers that did not log in, and
	// for logins without a level.
	Level Level
	// User is set if the caller did not log in, but runs as a user of the server's machine that
	// the server trusts. Such a caller may act for any principal.
	User string
	// Container is set if the caller showed the token of a container. Rules and levels say
	// nothing about such a caller: it may use its own container and those inside it.
	Container *Container
}

// Container identifies the container that a token was issued for.
type Container struct {
	Framework ids.FrameworkID
	Executor  ids.ExecutorID
	ID        ids.ContainerID // names the outermost container
}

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

// Object is what an action is done to.
type Object struct {
	// Value is what rules compare: a role, user, principal, path or agent, depending on the
	// action. It is empty if the request is about all objects, or about none in particular:
	// only a rule for ANY object allows that.
	Value string
	// Owner is the principal that made the object. It is empty if nobody in particular did.
	Owner string
	// Container is the outermost container that the request is about, if it is about one.
	Container ids.ContainerID
}
