package main

import (
	"fmt"
	"regexp"
	"strings"
)

// page is the help of one command, divided into the sections of a manual page.
type page struct {
	command     []string // such as {"mezzo", "team", "add"}
	summary     string   // its line in the help of the command above
	usage       []string
	description []string // lines; an empty one ends a paragraph
	examples    []string
	options     []item
	subcommands []item
}

// item is an entry of a list: a flag or a command, and what it does.
type item struct{ term, text string }

var (
	// optionPattern matches the first line of a flag. Two spaces separate the flag from its text, if that starts on the same line.
	optionPattern = regexp.MustCompile(`^(?:  |      )(-\S+(?: \S+)*)(?:  +(.*))?$`)
	// subcommandPattern matches a line in a list of commands.
	subcommandPattern = regexp.MustCompile(`^  ([a-z][a-z0-9-]*) +(\S.*)$`)
	// headingPattern matches a heading of Cobra's help, such as "Global Flags:".
	headingPattern = regexp.MustCompile(`^[A-Z][A-Za-z ]*:$`)
)

// parse reads a help text. Cobra's has the description, and then sections with headings, starting with "Usage:". A
// daemon's has the description, interrupted by a line "Usage: …", and then the flags without a heading.
func parse(command []string, summary, help string) page {
	p := page{command: command, summary: summary}
	heading, isDaemon := "", false
	for line := range strings.SplitSeq(strings.TrimSpace(help), "\n") {
		switch {
		case line == "Usage:" || heading != "" && headingPattern.MatchString(line):
			heading = line
		case heading == "" && strings.HasPrefix(line, "Usage: "):
			isDaemon = true
			p.usage = append(p.usage, strings.TrimPrefix(line, "Usage: "))
		case isDaemon && line == "  --help":
			heading = "Flags:"
			p.addOption(line, isDaemon)
		case heading == "":
			p.description = append(p.description, line)
		case heading == "Examples:":
			p.examples = append(p.examples, strings.TrimPrefix(line, "  "))
		case !strings.HasPrefix(line, " "): // empty, or the advice to use --help
		case heading == "Usage:":
			p.usage = append(p.usage, strings.TrimSpace(line))
		case heading == "Aliases:":
			p.description = append(p.description, "", "Names of this command: "+strings.TrimSpace(line)+".")
		case strings.HasSuffix(strings.ToLower(heading), "flags:"):
			p.addOption(line, isDaemon)
		default:
			if m := subcommandPattern.FindStringSubmatch(line); m != nil && m[1] != "help" {
				p.subcommands = append(p.subcommands, item{m[1], m[2]})
			}
		}
	}
	return p
}

// addOption adds a line of the list of flags, which either starts a flag or continues the text of the last one.
func (p *page) addOption(line string, isDaemon bool) {
	m := optionPattern.FindStringSubmatch(line)
	isText := m == nil || isDaemon && strings.HasPrefix(line, "   ") // a daemon indents only texts that far
	switch {
	case isText && len(p.options) > 0:
		last := &p.options[len(p.options)-1]
		last.text = strings.TrimSpace(last.text + " " + strings.TrimSpace(line))
	case isText:
		p.description = append(p.description, line)
	case isDaemon: // the rest of the line is the default
		p.options = append(p.options, item{term: strings.TrimSpace(m[1] + " " + m[2])})
	default:
		p.options = append(p.options, item{m[1], m[2]})
	}
}

// roff returns the page in the format of man(7).
func (p page) roff() string {
	var b strings.Builder
	name := strings.Join(p.command, "-")
	fmt.Fprintf(&b, ".TH %s 1 \"\" mezzo \"mezzo manual\"\n.nh\n.ad l\n", strings.ToUpper(name))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", escape(name), escape(p.summary))
	fmt.Fprintf(&b, ".SH SYNOPSIS\n.nf\n%s\n.fi\n.SH DESCRIPTION\n", escapeLines(p.usage))
	literal := false // indented lines, such as tables and commands, keep their layout
	for i, line := range p.description {
		if isIndented := strings.HasPrefix(line, " "); isIndented != literal {
			literal = isIndented
			b.WriteString(map[bool]string{true: ".nf\n", false: ".fi\n"}[literal])
		}
		if line == "" {
			continue
		}
		if i > 0 && p.description[i-1] == "" {
			b.WriteString(".PP\n")
		}
		b.WriteString(escape(line) + "\n")
	}
	if literal {
		b.WriteString(".fi\n")
	}
	writeList(&b, "COMMANDS", p.subcommands, func(term string) string { return fmt.Sprintf(`\fB%s\fR(1)`, escape(name+"-"+term)) })
	writeList(&b, "OPTIONS", p.options, func(term string) string { return `\fB` + escape(term) + `\fR` })
	if len(p.examples) > 0 {
		fmt.Fprintf(&b, ".SH EXAMPLES\n.nf\n%s\n.fi\n", escapeLines(p.examples))
	}
	b.WriteString(".SH SEE ALSO\n")
	if len(p.command) > 1 {
		fmt.Fprintf(&b, "\\fB%s\\fR(1),\n", escape(strings.Join(p.command[:len(p.command)-1], "-")))
	}
	b.WriteString("/usr/share/doc/mezzo/docs/README.md\n")
	return b.String()
}

// writeList writes a section with a list, unless that is empty. format returns the roff for a term.
func writeList(b *strings.Builder, title string, items []item, format func(string) string) {
	if len(items) > 0 {
		fmt.Fprintf(b, ".SH %s\n", title)
	}
	for _, i := range items {
		fmt.Fprintf(b, ".TP\n%s\n%s\n", format(i.term), escape(i.text))
	}
}

func escapeLines(lines []string) string {
	var out []string
	for line := range strings.SplitSeq(strings.Trim(strings.Join(lines, "\n"), "\n"), "\n") {
		out = append(out, escape(line))
	}
	return strings.Join(out, "\n")
}

// escapes keeps roff from interpreting characters, or replacing them with typographic ones that a shell would not accept.
var escapes = map[rune]string{'\\': `\e`, '-': `\-`, '\'': `\(aq`, '`': `\(ga`, '~': `\(ti`, '^': `\(ha`}

// escape returns the roff that prints one line of text as it is.
func escape(line string) string {
	var b strings.Builder
	if strings.HasPrefix(line, ".") {
		b.WriteString(`\&`)
	}
	for _, r := range line {
		switch {
		case escapes[r] != "":
			b.WriteString(escapes[r])
		case r > 127:
			fmt.Fprintf(&b, `\[u%04X]`, r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}
