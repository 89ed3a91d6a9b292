package core

import (
	"mezzo/api/link"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/trace"
	"mezzo/master/registry"
)

// Effect is something that the shell must do, in the order given. The core may share the
// messages in it: the shell must not change them.
type Effect interface{ isEffect() }

type (
	// SendFramework sends an event on a framework's stream.
	SendFramework struct {
		Stream StreamID
		Event  *scheduler.Event
	}

	// CloseFramework closes a framework's stream after the events before. It needs no
	// StreamClosed.
	CloseFramework struct{ Stream StreamID }

	// SendAgent sends a message to an agent.
	SendAgent struct {
		Conn    ConnID
		Message *link.FromMaster
	}

	// CloseAgent closes an agent's connection after the messages before, for the reason Err.
	// It needs no AgentDisconnected.
	CloseAgent struct {
		Conn ConnID
		Err  error
	}

	// Reply answers the event of this Step: Err is nil if it was done, else it is of one of
	// the classes of errs. Explanation is set for an Explain without error.
	Reply struct {
		Err         error
		Explanation *Explanation
		// User answers a SchedulerCall: the user that the framework's tasks run as. The first SUBSCRIBE
		// decides it, whatever later ones say.
		User string
	}

	// Store writes to the registry, all changes or none. No effect behind it, of this Step or
	// a later one, may be seen by anybody before they are saved. If the write fails, this
	// master must stop leading.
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

// The parts of a Trace, by the names that this package uses.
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
