// Package attach connects the user's input and terminal to the stream of a task or a command.
package attach

import (
	"cmp"
	"errors"
	"io"
	"syscall"

	"mezzo/cli/internal/cmdutil"
	"mezzo/client/sandbox"
)

// Stdin returns the user's input, or nil if there is none. The input is empty if it is not open for reading, which is how nohup leaves it.
func Stdin(d cmdutil.Deps) io.Reader {
	if d.Stdin == nil {
		return nil
	}
	return input{d.Stdin}
}

type input struct{ io.Reader }

func (in input) Read(b []byte) (int, error) {
	n, err := in.Reader.Read(b)
	if errors.Is(err, syscall.EBADF) {
		err = io.EOF
	}
	return n, err
}

// TakeKeyboard switches the local terminal to raw mode, so that every key goes to the stream, and forwards changes of its size. Call it
// in Stream.Connected, and call the result when the stream has ended.
func TakeKeyboard(keyboard cmdutil.Keyboard, s *sandbox.Stream) (release func()) {
	restore, err := keyboard.Raw()
	resized, stop := keyboard.Resized()
	s.Resize(keyboard.Size()) // it may have changed while the process was starting
	go func() {
		for range resized {
			s.Resize(keyboard.Size())
		}
	}()
	return func() {
		stop()
		if err == nil {
			restore()
		}
	}
}

// TerminalType returns the "TERM=…" environment entry that describes the user's terminal.
func TerminalType(d cmdutil.Deps) string { return "TERM=" + cmp.Or(d.Env("TERM"), "xterm") }
