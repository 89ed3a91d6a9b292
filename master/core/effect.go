package core

import (
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/api/wire/link"
	"mezzo/internal/trace"
	"mezzo/master/registry"
)

// Effect is an action that Core.Step asks the shell (package master, which does all I/O) to perform.
// Effects must be performed in order. The shell must not modify the protobuf messages in an effect,
// because the core may still reference them.
type Effect interface{ isEffect() }

type (
	// SendFramework sends an event on a framework's stream.
	SendFramework struct {
		Stream StreamID
		Event  *scheduler.Event
	}

	// CloseFramework closes a framework's stream once the preceding events have been sent. The shell
	// need not report StreamClosed for that stream.
	CloseFramework struct{ Stream StreamID }

	// SendAgent sends a message to an agent.
	SendAgent struct {
		Conn    ConnID
		Message *link.FromMaster
	}

	// CloseAgent closes an agent's connection with the error Err, once the preceding messages have
	// been sent. The shell need not report AgentDisconnected for that connection.
	CloseAgent struct {
		Conn ConnID
		Err  error
	}

	// Reply answers the event of this Step. Err is nil on success, and otherwise wraps one of the
	// error classes of package errs. Explanation says why a framework gets no offers, and is set
	// only in a successful reply to an Explain event.
	Reply struct {
		Err         error
		Explanation *Explanation
		// User is set in replies to a SchedulerCall. It is the user that the framework's tasks run
		// as, which is fixed by the first SUBSCRIBE and not changed by later ones.
		User string
		// RolesRefused is set in replies to a SchedulerCall and to ReviewRoles, if the framework waits for refused roles.
		RolesRefused bool
	}

	// Store writes changes to the registry atomically. No later effect, of this or any following
	// Step, may become visible until the changes are saved. If the write fails, this master must
	// stop leading.
	Store struct{ Changes []registry.Change }

	// Fatal makes this master stop leading.
	Fatal struct{ Err error }

	// Trace writes a line to the log.
	Trace struct{ trace.Line }
)

func (SendFramework) isEffect()  {}
func (CloseFramework) isEffect() {}
func (SendAgent) isEffect()      {}
func (CloseAgent) isEffect()     {}
func (Reply) isEffect()          {}
func (Store) isEffect()          {}
func (Fatal) isEffect()          {}
func (Trace) isEffect()          {}

// Aliases for the types that make up a Trace.
type (
	Level = trace.Level
	Attr  = trace.Attr
)

// Levels of a Trace.
const (
	Debug = trace.Debug
	Info  = trace.Info
	Warn  = trace.Warn
)
