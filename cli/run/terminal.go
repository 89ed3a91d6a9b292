package run

import (
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/internal/attach"
	"mezzo/cli/internal/cmdutil"
)

// checkTerminal validates --stdin (s.interactive) and --tty of `mezzo run`. With --tty, it also sets the task's TERM
// and window size to match the local terminal. A detached task gets an 80x24 terminal that receives
// no input, which keeps a shell from exiting.
func (s *runSpec) checkTerminal(d cmdutil.Deps) error {
	switch {
	case !s.tty && s.interactive && s.detach:
		return failure.Invalid.Errorf("--stdin can't be combined with --detach: nothing would read your stdin")
	case !s.tty: // no terminal to set up
	case s.detach:
		s.window = &spec.Terminal{Columns: 80, Rows: 24}
	case d.Keyboard == nil:
		return failure.Invalid.Errorf("--tty: this is not a terminal; leave --tty out")
	default:
		s.window = &spec.Terminal{}
		s.window.Columns, s.window.Rows = d.Keyboard.Size()
	}
	if s.tty {
		// TERM goes first, so that --env can override it.
		s.env = append([]string{attach.TerminalType(d)}, s.env...)
	}
	return nil
}
