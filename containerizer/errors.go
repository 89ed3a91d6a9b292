//mezzo:readstext of containerd, runc and crun
package containerizer

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"mezzo/api/errs"
	"mezzo/api/mezzo/reasons"
)

// This file matches on error messages. That is forbidden elsewhere (see package api/errs),
// because messages can change with every release, but containerd, runc and crun report the causes
// below in no other way. If a release rewords a message, the error is still returned, only without its class.

// bundleTaken reports whether creating a container failed because containerd is still cleaning up an
// earlier attempt with the same ID. In that case the bundle (the shim's directory) already exists,
// or disappears while the shim starts.
func bundleTaken(err error) bool {
	text := err.Error()
	exists := strings.Contains(text, "mkdir") && strings.Contains(text, "file exists")
	return strings.Contains(text, "failed to start shim") && (exists || strings.Contains(text, "no such file or directory"))
}

// mayBeLeftover reports whether an earlier attempt with the same ID may be why creating a container
// failed. Such failures have many texts, so it only rules out those that have another known cause.
func mayBeLeftover(err error) bool {
	inContainer := containsAny(err.Error(), "exec: ", "during container init", // runc
		"executable", "is not a regular file", "chdir", "mount `", "setrlimit") // crun
	return !inContainer && !errdefs.IsUnavailable(err) && !errdefs.IsInvalidArgument(err)
}

// IsDaemonUnavailable reports whether a call failed because containerd could not be reached. The caller
// may try again later.
func IsDaemonUnavailable(err error) bool { return errdefs.IsUnavailable(err) }

// stateError is an answer of containerd that one of the agent's own objects is missing or in another state, as after the death of a shim.
type stateError struct{ error }

func (e stateError) Unwrap() error { return e.error }

// IsDaemonState reports whether the class errs.NotFound or errs.Conflict of an error is about containerd's records, and not about
// something that a Spec names.
func IsDaemonState(err error) bool { return errors.As(err, new(stateError)) }

// classify wraps an error from containerd's client with the matching class from package errs.
func classify(err error) error {
	switch {
	case err == nil:
		return nil
	case errdefs.IsNotFound(err):
		return fmt.Errorf("%w: %w", stateError{err}, errs.NotFound)
	case errdefs.IsAlreadyExists(err):
		return fmt.Errorf("%w: %w", err, errs.Exists)
	case errdefs.IsInvalidArgument(err):
		return fmt.Errorf("%w: %w", err, errs.Invalid)
	case errdefs.IsFailedPrecondition(err):
		return fmt.Errorf("%w: %w", stateError{err}, errs.Conflict)
	case errdefs.IsUnavailable(err):
		return fmt.Errorf("%w: %w", err, errs.Unavailable)
	case strings.Contains(err.Error(), "no space left on device"):
		return fmt.Errorf("container storage is full, free some disk space: %w: %w", err, errs.Exhausted)
	}
	return err
}

// CommandError is the error of a launch that failed because the command can't be run.
type CommandError struct {
	Code  int    // the exit code that a shell would report: 126 (not executable) or 127 (not found)
	text  string // the message, without the class
	class error  // a class of package errs

	ImageDigest string // as in Launched; set only in an error of Launch
}

func (e *CommandError) Error() string { return e.text + ": " + e.class.Error() }

func (e *CommandError) Unwrap() error { return e.class }

// commandError returns a CommandError.
func commandError(program string, code int, class error, why string) error {
	return &CommandError{Code: code, text: fmt.Sprintf("command %q %s", program, why), class: class}
}

func commandNotInPath(program string) error {
	return reasons.With(reasons.CommandNotFound, commandError(program, 127, errs.NotFound, "is not in the container's PATH"))
}

func commandMissing(program string) error {
	return reasons.With(reasons.CommandNotFound, commandError(program, 127, errs.NotFound, "is not in the container"))
}

func commandNotExecutable(program string) error {
	return reasons.With(reasons.CommandNotExecutable, commandError(program, 126, errs.Invalid, "exists but cannot be run: permission denied"))
}

// explainExec is explainRuntime for a further process, whose working directory the runtime does not create.
func explainExec(err error, program, dir string) error {
	text := err.Error()
	if strings.Contains(text, "chdir") { // runc and crun
		for _, cause := range []string{"no such file or directory", "not a directory", "permission denied"} {
			if strings.Contains(strings.ToLower(text), cause) {
				return fmt.Errorf("can't enter the working directory %q: %s: %w", dir, cause, errs.Invalid)
			}
		}
	}
	return explainRuntime(err, program)
}

// explainRuntime turns the runtime's error into a CommandError if program can't be run. runc reports
// that as text only: "exec: "<program>": <cause>". crun has a sentence for each cause.
func explainRuntime(err error, program string) error {
	text := err.Error()
	fromRunc := strings.Contains(text, fmt.Sprintf("exec: %q: ", program))
	crunMisses := strings.Contains(text, "executable file `"+program+"` not found")
	switch {
	case fromRunc && strings.Contains(text, "executable file not found in $PATH"), crunMisses && !strings.Contains(program, "/"):
		return commandNotInPath(program)
	case fromRunc && strings.Contains(text, "no such file or directory"), crunMisses:
		return commandMissing(program)
	case fromRunc && containsAny(text, "permission denied", "is a directory"),
		containsAny(text, "open executable: ", "` exists but it is not executable", "` is not a regular file"):
		return commandNotExecutable(program)
	case refusesSpec(text):
		return fmt.Errorf("create process: %w: %w", err, errs.Invalid)
	}
	return fmt.Errorf("create process: %w", classify(err))
}

// refusesSpec reports whether a runtime says that it can't apply a container's own mounts, directory, limits or kernel settings. The
// same steps also fail if the machine has run out of something.
func refusesSpec(text string) bool {
	_, cause, isCreate := strings.Cut(strings.ToLower(text), "oci runtime create failed")
	isShortage := containsAny(cause, "no space left", "quota exceeded", "cannot allocate memory", "temporarily unavailable", "files in system")
	return isCreate && !isShortage && containsAny(cause,
		"too many open files",                                     // The runtime has only a few, so it has met the container's own limit.
		"during container init", "oom-killed", "rlimit", "sysctl", // runc
		"chdir", "mount `", "mkdir `", "/proc/sys/") // crun
}

func containsAny(text string, parts ...string) bool {
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(text, part) })
}
