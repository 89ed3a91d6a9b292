// Package errs defines error classes: sentinel errors that group failures by what a caller
// can do about them.
//
// An error wraps its class with %w and names the affected object:
//
//	fmt.Errorf("task %q: %w", id, errs.NotFound)
//
// HTTP handlers map the class to a status code. Package reasons has finer codes. No code depends on the text of an error, unless
// containerd, runc, Go's TLS or Mesos's protocol reports a cause as text only. The files
// containerizer/errors.go and images/errors.go read most of these texts, and add the class.
package errs

import (
	"errors"
	"strings"
)

// Classes, tested with errors.Is.
var (
	Invalid     = errors.New("invalid")        // the request is wrong; retrying doesn't help
	Forbidden   = errors.New("forbidden")      // the rules don't allow it
	NotFound    = errors.New("not found")      // the requested object does not exist
	Exists      = errors.New("already exists") // the object to create already exists
	Conflict    = errors.New("conflict")       // the current state does not allow it
	Exhausted   = errors.New("exhausted")      // a limit is reached, or there is no space left
	Unavailable = errors.New("unavailable")    // a later attempt may succeed
	Unsupported = errors.New("unsupported")    // this program can't do it
	Corrupt     = errors.New("corrupt")        // data does not match its checksum or format
)

// maxText bounds the result of Text in bytes. An error may repeat what a caller sent,
// and its text is stored and logged.
const maxText = 2000

// Text formats err for users. It removes the class suffix, such as ": invalid", and elides the
// middle of a very long message.
func Text(err error) string {
	text := err.Error()
	for _, class := range []error{Invalid, Forbidden, NotFound, Exists, Conflict, Exhausted, Unavailable, Unsupported, Corrupt} {
		if errors.Is(err, class) {
			text = strings.TrimSuffix(text, ": "+class.Error())
		}
	}
	if len(text) > maxText {
		// Keep both ends: the start names the operation, and the end gives the cause.
		const half = maxText / 2
		text = strings.ToValidUTF8(text[:half], "") + " … " + strings.ToValidUTF8(text[len(text)-half:], "")
	}
	return text
}
