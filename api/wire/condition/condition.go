// Package condition defines how an agent describes the faults that keep it from running new tasks.
// An agent that has a condition is sick, and the master does not offer it, except as RestartsOnly says. The package is pure.
//
//mezzo:pure package
package condition

import (
	"cmp"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
)

// AddressMissing is the type of the condition of an agent whose machine lacks the address that it advertises. Package agent/health
// has the other types, which only the agent acts on.
const AddressMissing = "ADDRESS_MISSING"

// DiskFull is the type of the condition of an agent whose disk lacks bytes or inodes.
const DiskFull = "DISK_FULL"

// ShuttingDown is the type of the condition of an agent that stops its tasks, because its machine shuts down.
const ShuttingDown = "SHUTTING_DOWN"

// CleaningUp is the type of the condition of an agent with --recover=cleanup, which would kill each new task.
const CleaningUp = "CLEANING_UP"

// CheckFailing is the type of the condition of an agent whose health check program fails or hangs. Unlike the other types, it does
// not show that the agent can't launch.
const CheckFailing = "HEALTH_CHECK_FAILING"

// RestartsOnly reports whether an agent with these conditions takes no new work, but still restarts its own. One dead file server
// can fail the health check program of all agents, and must not keep every crashed service down.
func RestartsOnly(list []*Condition) bool { return len(list) == 1 && list[0].GetType() == CheckFailing }

// IsFault reports whether c is a failure, and not a stop that an operator has asked for.
func IsFault(c *Condition) bool { return c.GetType() != ShuttingDown && c.GetType() != CleaningUp }

// Limits of what one agent reports.
const (
	maxConditions   = 8
	maxTypeBytes    = 40
	maxMessageBytes = 512
)

// Bound returns a copy of list that is safe to keep and to print: it has a few short lines of
// printable text, and no unknown fields. It is empty only if list is.
func Bound(list []*Condition) (out []*Condition) {
	for _, c := range list[:min(len(list), maxConditions)] {
		out = append(out, &Condition{
			Type:    proto.String(cmp.Or(line(c.GetType(), maxTypeBytes), "UNKNOWN")),
			Message: proto.String(line(c.GetMessage(), maxMessageBytes)),
			Since:   &v1.TimeInfo{Nanoseconds: proto.Int64(c.GetSince().GetNanoseconds())},
		})
	}
	return out
}

// Line returns text as Bound does a message.
func Line(text string) string { return line(text, maxMessageBytes) }

// line returns a copy of the beginning of text, with a space for each character that is not printable.
func line(text string, maxBytes int) string {
	text = strings.ToValidUTF8(text[:min(len(text), maxBytes)], "")
	return strings.Clone(strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text))
}

// Types returns the types in list, separated by commas.
func Types(list []*Condition) string { return join(list, (*Condition).GetType, ",") }

// Messages returns the messages in list as one line.
func Messages(list []*Condition) string { return join(list, (*Condition).GetMessage, "; ") }

func join(list []*Condition, field func(*Condition) string, separator string) string {
	parts := make([]string, len(list))
	for i, c := range list {
		parts[i] = field(c)
	}
	return strings.Join(parts, separator)
}
