package program

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/cli"
	"mezzo/client"
)

// This file reports the error with which a command ends: as a sentence, or with -o json as one line of JSON. Both go to stderr, because
// stdout may already contain a result. See docs/design/code-structure.md#errors-for-scripts.

// reporter writes the error of one command line.
type reporter struct {
	// stderr is the writer for the command. It is a *lineWriter if the line may ask for JSON. Otherwise it is the process's own
	// file, which a builder such as docker can recognize as a terminal.
	stderr io.Writer
}

func newReporter(stderr io.Writer, args []string) reporter {
	mayBeFormat := func(arg string) bool { return strings.HasSuffix(arg, "json") && !strings.HasSuffix(arg, ".json") }
	if slices.ContainsFunc(args, mayBeFormat) {
		return reporter{&lineWriter{to: stderr}}
	}
	return reporter{stderr}
}

// report prints err, which the command line args of root has returned, and returns the exit code.
func (r reporter) report(root *cobra.Command, args []string, err error) int {
	exit, hasCode := errors.AsType[*cli.ExitError](err)
	if !hasCode {
		exit = &cli.ExitError{Code: 1, Err: err}
	}
	lines, mayBeJSON := r.stderr.(*lineWriter)
	if reason := cmp.Or(reasonOf(exit.Err), exit.Reason); reason != "" && mayBeJSON && asksForJSON(root, args) {
		lines.endLine()
		e := json.NewEncoder(lines)
		e.SetEscapeHTML(false)
		_ = e.Encode(struct { // there is no other place to report that stderr is broken
			Error  string         `json:"error"`
			Reason failure.Reason `json:"reason"`
		}{errs.Text(cmp.Or[error](exit.Err, exit)), reason})
	} else if exit.Err != nil {
		fmt.Fprintf(r.stderr, "mezzo: %s\n", errs.Text(exit.Err))
	}
	return exit.Code
}

// reasonOf is failure.Of, and also knows the errors of this machine's files and network, which have no class.
func reasonOf(err error) failure.Reason {
	switch reason := failure.Of(err); {
	case reason != failure.Unknown:
		return reason
	case errors.Is(err, context.Canceled):
		return failure.Interrupted
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return failure.Unauthenticated
	case errors.Is(err, fs.ErrPermission):
		return failure.Forbidden
	case errors.Is(err, fs.ErrExist):
		return failure.Exists
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return failure.Exhausted
	case errors.Is(err, syscall.EADDRINUSE):
		return failure.Conflict
	case client.IsTransient(err), errors.Is(err, context.DeadlineExceeded):
		return failure.Unavailable
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.EISDIR), errors.Is(err, syscall.ENOTDIR):
		// A script that removes something takes NotFound for success, so a wrong path among its arguments must not have that reason.
		return failure.Invalid
	}
	return failure.Unknown
}

// asksForJSON reports whether a command line has -o json, in any spelling. It parses the line again, and skips the unknown flags
// and wrong values at which the command has stopped. Flags after the program of `mezzo run` remain that program's. It changes
// the command's flags, so the command can't run afterwards.
func asksForJSON(root *cobra.Command, args []string) bool {
	cmd, rest, _ := root.Find(args) // for an unknown command, it returns the last known one
	flags := cmd.Flags()
	if flags.Lookup("output") == nil && flags.ShorthandLookup("o") == nil {
		flags.StringP("output", "o", "", "")
	}
	flags.ParseErrorsAllowlist.UnknownFlags = true
	var format string
	_ = flags.ParseAll(rest, func(f *pflag.Flag, value string) error { // the command has reported any error
		if f.Name == "output" {
			format = value
		}
		return nil
	})
	return format == "json"
}

// lineWriter remembers whether the last line that it has written is incomplete, as that of a task may be. It is safe for concurrent
// use if its writer is.
type lineWriter struct {
	to      io.Writer
	midLine atomic.Bool
}

func (w *lineWriter) Write(p []byte) (int, error) {
	if len(p) > 0 {
		w.midLine.Store(p[len(p)-1] != '\n')
	}
	return w.to.Write(p)
}

// endLine ends an incomplete line.
func (w *lineWriter) endLine() {
	if w.midLine.Load() {
		fmt.Fprintln(w)
	}
}
