// Package reasons defines reason codes. A code travels beside a message: the message is for people and may change, and
// programs decide by the code. A reader ignores a code that it does not know. See docs/design/code-structure.md#reason-codes.
//
//mezzo:pure package
package reasons

import "errors"

// Code is a reason code. Most messages need none.
type Code string

// Header is the HTTP header with the Code of a refusal.
const Header = "Mezzo-Reason"

// The reason codes.
const (
	TLSRequired   Code = "tls_required"   // the port refuses plain HTTP
	UnknownPath   Code = "unknown_path"   // the agent does not serve the path, or masters don't relay it
	NotSubscribed Code = "not_subscribed" // the master has lost the framework's subscription
	AgentLost     Code = "agent_lost"     // the master relays nothing to an agent whose machine is lost or cut off

	CommandNotFound      Code = "command_not_found"      // the container lacks the program
	CommandNotExecutable Code = "command_not_executable" // the container has the program, but can't run it
	NoClusterNetwork     Code = "no_cluster_network"     // the agent can't be in the cluster network at all

	AgentFault      Code = "agent_fault"      // the launch has failed because of the agent, and the program has not started
	LaunchBlocked   Code = "launch_blocked"   // the program has not started, and the error is not known to be the task's own
	MachineShutdown Code = "machine_shutdown" // the agent has stopped the task, because its machine shuts down

	NotListening     Code = "not_listening"     // a published port is closed, and the program may still be starting
	ListensElsewhere Code = "listens_elsewhere" // a published port is closed, and the program has opened another port or address
	ServerError      Code = "server_error"      // a site's new replica fails a request for "/" that an old replica has answered

	Retrying Code = "retrying"  // a task has failed, and the next one waits, starts, or has yet to stay up
	SetAside Code = "set_aside" // a stored record exceeds a bound of this release

	VolumeWritten Code = "volume_written" // edits did not arrive, because an edited file was also changed in the volume
	VolumeDiffers Code = "volume_differs" // edits did not arrive, because an agent of 0.4.0 does not know the files of the volume
	VolumeInUse   Code = "volume_in_use"  // edits did not arrive, because another container had the volume

	ResultsGone Code = "results_gone" // the agent has removed a job's results, or a loss of power may have damaged them
	NoSuchFile  Code = "no_such_file" // the task's sandbox exists, but does not contain the requested path

	NoRoom      Code = "no_room"      // a job lacks only an offer that is large enough
	AgentSilent Code = "agent_silent" // the agent of a job's task does not answer
	OnHold      Code = "on_hold"      // a user has put the job on hold
)

// IsBlockedLaunch reports whether the code says that a task's program has not started, and that another launch may succeed.
func (c Code) IsBlockedLaunch() bool { return c == AgentFault || c == LaunchBlocked }

// With returns an error with the text and the class of err, for which Of returns code.
func With(code Code, err error) error { return &coded{err, code} }

// Of returns the code that With has attached to err or to an error that it wraps, or "".
func Of(err error) Code {
	if e, ok := errors.AsType[*coded](err); ok {
		return e.code
	}
	return ""
}

type coded struct {
	error
	code Code
}

func (e *coded) Unwrap() error { return e.error }
