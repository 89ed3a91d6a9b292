// Package cmdutil has what commands are built from: their dependencies (Deps), the common flags (Options), the client
// of the leader (Operator), and the prompts, hints and warnings that several of them print.
//
// Begin with OperatorCommand, which connects a command's function to all of these.
package cmdutil
