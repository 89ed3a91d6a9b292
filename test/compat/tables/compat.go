// Package tables generates and checks the tables of docs/reference/compat.md. Every call, event, operation,
// path and flag that differs from Mesos must have a row there, and each row must agree with the code and the
// built binary.
//
// This file parses the handwritten notes.txt and renders the tables. TestTable collects the names,
// verifies the notes, and rewrites the page when run with -update.
package tables

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/limits/bounds"
)

//go:embed notes.txt
var notesText string

// note is a line of notes.txt, in the format SECTION | NAMES | STATE | WHY. For example:
//
//	agent-flag | domain | not yet | use attributes
//
// NAMES are the calls, flags or other items that the note applies to. They are separated by spaces
// and may contain the wildcard *.
type note struct {
	section, state, why string
	names               []string
}

// states are the possible support states, in the order of the table rows.
var states = []string{"done", "differs", "not yet", "never"}

// readNotes parses the text of notes.txt.
func readNotes(text string) (notes []note, err error) {
	seen := map[string]bool{}
	for number, line := range strings.Split(text, "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		parts := strings.Split(line, " | ")
		if len(parts) != 4 || !slices.Contains(states, parts[2]) || parts[3] == "" {
			return nil, fmt.Errorf("line %d: want SECTION | NAMES | STATE | WHY", number+1)
		}
		n := note{section: parts[0], names: strings.Fields(parts[1]), state: parts[2], why: parts[3]}
		for _, name := range n.names {
			key := n.section + " " + name
			if seen[key] {
				return nil, fmt.Errorf("line %d: %s has two notes", number+1, key)
			}
			seen[key] = true
		}
		notes = append(notes, n)
	}
	return notes, nil
}

// find returns the first note that matches name in a section, or nil. A name without a note is fully
// supported.
func find(notes []note, section, name string) *note {
	for i := range notes {
		if notes[i].section != section {
			continue
		}
		for _, pattern := range notes[i].names {
			if matches(pattern, name) {
				return &notes[i]
			}
		}
	}
	return nil
}

// matches reports whether name matches pattern, in which * matches any text.
func matches(pattern, name string) bool {
	parts := strings.Split(pattern, "*")
	if len(parts) == 1 {
		return pattern == name
	}
	if !strings.HasPrefix(name, parts[0]) {
		return false
	}
	rest := name[len(parts[0]):]
	for _, p := range parts[1 : len(parts)-1] {
		i := strings.Index(rest, p)
		if i < 0 {
			return false
		}
		rest = rest[i+len(p):]
	}
	return strings.HasSuffix(rest, parts[len(parts)-1])
}

// section is one table of the page. key is its SECTION in notes.txt, and intro is an optional
// paragraph above the table.
type section struct {
	key, title, intro string
	names             []string // the names that mezzo defines, in order
}

// render returns the differences of a section as Markdown, or "" if it has none.
func render(s section, notes []note) string {
	var rows strings.Builder
	for _, state := range states {
		for _, n := range notes {
			if n.section == s.key && n.state == state && state != "done" {
				fmt.Fprintf(&rows, "| %s | %s | %s |\n", strings.Join(n.names, ", "), n.state, n.why)
			}
		}
	}
	if rows.Len() == 0 {
		return ""
	}
	head := "## " + s.title + "\n\n"
	if s.intro != "" {
		head += s.intro + "\n\n"
	}
	return head + "| | state | |\n|---|---|---|\n" + rows.String() + "\n"
}

// renderLimits returns the section on size limits as Markdown.
func renderLimits(limits []bounds.Limit) string {
	var b strings.Builder
	b.WriteString("## Limits\n\nMesos has no such limits. " +
		"The size in bytes is that of the protobuf encoding, also for calls in JSON. " +
		"Elements are the messages, strings and byte strings in a message; " +
		"in rows that begin with \"all\", they are tasks, executors or updates.\n\n")
	b.WriteString("| what | bytes | elements | answer above the limit | for comparison |\n|---|---|---|---|---|\n")
	for _, l := range limits {
		size, elements := fmt.Sprintf("%d KiB", l.Bytes/bounds.KiB), ""
		if l.Bytes%bounds.MiB == 0 {
			size = fmt.Sprintf("%d MiB", l.Bytes/bounds.MiB)
		}
		if l.Elements > 0 {
			elements = fmt.Sprint(l.Elements)
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", l.Name, size, elements, l.Response, l.Rationale)
	}
	b.WriteString("\n")
	return b.String()
}
