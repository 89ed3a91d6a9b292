package tasktool

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"mezzo/api/mezzo/failure"
)

// preciseCodes, as a variable in the program's environment, makes its exit code tell why it has failed. A client that does not set it
// takes any code but 0 and 1 for a crash.
const preciseCodes = "MEZZO_PRECISE_CODES"

// failures relates the errors of a task's files to the program's exit codes, which are those of sysexits.h.
var failures = []struct {
	cause  error
	code   int
	reason failure.Reason
}{
	{fs.ErrNotExist, 66, failure.NotFound},
	{fs.ErrPermission, 77, failure.Forbidden},
	{syscall.EROFS, 77, failure.Forbidden},
	{syscall.ENOSPC, 73, failure.Exhausted},
	{syscall.EDQUOT, 73, failure.Exhausted},
}

// exitCode returns the exit code for an error of the program.
func exitCode(err error) int {
	for _, f := range failures {
		if errors.Is(err, f.cause) && os.Getenv(preciseCodes) != "" {
			return f.code
		}
	}
	return 1
}

// ReasonOf returns why the program has failed with an exit code. The last line of its stderr then has the message. The result is
// empty if the program has succeeded, crashed or been killed.
func ReasonOf(code int) failure.Reason {
	for _, f := range failures {
		if f.code == code {
			return f.reason
		}
	}
	if code == 1 {
		return failure.Failed
	}
	return ""
}
