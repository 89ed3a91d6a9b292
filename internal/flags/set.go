package flags

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"mezzo/api/errs"
)

// Set holds the flags of one program. Register the flags with methods such as String and Bool, then
// call Parse. The value of a variable at registration is the flag's default.
type Set struct {
	flags   map[string]*entry
	aliases map[string]string // old name → canonical name
	config  string            // value of --config
	files   []string          // the files that Parse has read
	assumed map[string]string // path → text of the drop-in that Assume has named

}

// entry is a registered flag.
type entry struct {
	usage  string             // its help text
	isBool bool               // it can be written as --name and --no-name
	isPath bool               // a value file:///path is a path, not the content of a file
	isWord bool               // no valid value contains "#", so in a file that always starts a comment
	secret bool               // the value is masked in output
	hidden bool               // see Hide
	set    func(string) error // parses and sets the value
	get    func() string      // returns the current value, in a form that set accepts
	def    string             // the value at registration, which is the default
	from   string             // where Parse found its value; "" if it found none
	parsed string             // the value after Parse, which the program may have changed since

	overridesFiles bool // Parse found its value on the command line or in the environment
}

// New returns a Set with only the flag --config.
func New() *Set {
	s := &Set{flags: make(map[string]*entry), aliases: make(map[string]string)}
	s.Path(&s.config, "config", "File with flags, one name=value per line. The files FILE.d/*.conf override it, and flags on the "+
		"command line and in the environment override both.")
	return s
}

// Var registers a flag with functions that parse and format its value.
func (s *Set) Var(name, usage string, set func(string) error, get func() string) {
	s.flags[name] = &entry{usage: usage, set: set, get: get, def: get()}
}

// String registers a string flag.
func (s *Set) String(p *string, name, usage string) {
	s.Var(name, usage, func(v string) error { *p = v; return nil }, func() string { return *p })
}

// Path registers a flag for a path. For most flags, the value "file:///x" stands for the content of
// that file. For a path flag, it means the path "/x".
func (s *Set) Path(p *string, name, usage string) {
	s.Var(name, usage, func(v string) error { *p = strings.TrimPrefix(v, "file://"); return nil }, func() string { return *p })
	s.flags[name].isPath = true
}

// Secret registers a string flag whose value is hidden in the results of Usage, Values and Changed.
func (s *Set) Secret(p *string, name, usage string) {
	s.String(p, name, usage)
	s.flags[name].secret = true
}

// Strings registers a flag for a comma-separated list.
func (s *Set) Strings(p *[]string, name, usage string) {
	s.Var(name, usage, func(v string) error {
		*p = nil
		for word := range strings.SplitSeq(v, ",") {
			*p = append(*p, strings.TrimSpace(word))
		}
		return nil
	}, func() string { return strings.Join(*p, ",") })
}

// Bool registers a boolean flag: --name, --no-name or --name=false.
func (s *Set) Bool(p *bool, name, usage string) {
	s.Var(name, usage, func(v string) (err error) {
		switch v {
		case "", "true", "1": // "" is a bare --name
			*p = true
		case "false", "0":
			*p = false
		default:
			err = fmt.Errorf("want true or false: %w", errs.Invalid)
		}
		return err
	}, func() string { return strconv.FormatBool(*p) })
	s.flags[name].isBool = true
	s.flags[name].isWord = true
}

// Int registers an integer flag.
func (s *Set) Int(p *int, name, usage string) {
	s.Var(name, usage, func(v string) error {
		n, err := strconv.Atoi(v)
		if err != nil {
			return fmt.Errorf("want a whole number: %w", errs.Invalid)
		}
		*p = n
		return nil
	}, func() string { return strconv.Itoa(*p) })
	s.flags[name].isWord = true
}

// Duration registers a flag for a duration, in the form of Mesos ("10mins") or of Go
// ("10m").
func (s *Set) Duration(p *time.Duration, name, usage string) {
	s.Var(name, usage, func(v string) (err error) {
		*p, err = ParseDuration(v)
		return err
	}, func() string { return FormatDuration(*p) })
	s.flags[name].isWord = true
}

// Alias registers an old name of a flag.
func (s *Set) Alias(old, name string) { s.aliases[old] = name }

// Hide keeps a registered flag out of Names, Values and Usage, unless Parse finds a value for it. It is for a flag that
// exists only so that tests of the built program need not wait.
func (s *Set) Hide(name string) { s.flags[name].hidden = true }

// Names returns the names of the flags, sorted.
func (s *Set) Names() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.flags)), func(name string) bool { return s.flags[name].hidden && !s.Given(name) })
}

// Given reports whether Parse found a value for a flag, even if it is the default.
func (s *Set) Given(name string) bool { return s.Source(name) != "" }

// Source returns where Parse found the value of a flag, such as "/etc/x.conf line 3", or "" if it found none.
func (s *Set) Source(name string) string {
	if f := s.flags[name]; f != nil {
		return f.from
	}
	return ""
}

// Canonical returns the name of the flag that has this name or alias.
//
// Errors: errs.Invalid if there is none.
func (s *Set) Canonical(name string) (string, error) {
	canonical, f := s.lookup(name)
	if f == nil {
		return "", fmt.Errorf("unknown flag %q%s: %w", name, s.suggestion(name), errs.Invalid)
	}
	return canonical, nil
}

// Values returns the current value of each flag that Names lists. Secrets are masked.
func (s *Set) Values() map[string]string {
	out := make(map[string]string, len(s.flags))
	for _, name := range s.Names() {
		out[name] = s.flags[name].displayValue()
	}
	return out
}

// Changed returns the values of flags that differ from their defaults. Secrets are masked.
func (s *Set) Changed() map[string]string {
	out := make(map[string]string)
	for name, f := range s.flags {
		if f.get() != f.def {
			out[name] = f.displayValue()
		}
	}
	return out
}

// displayValue returns the flag's current value, masked if it is secret.
func (f *entry) displayValue() string {
	v := f.get()
	if f.secret && v != "" {
		return "***"
	}
	return v
}

// Usage returns the help text for all flags.
func (s *Set) Usage() string {
	var b strings.Builder
	for _, name := range s.Names() {
		f := s.flags[name]
		if f.isBool {
			fmt.Fprintf(&b, "  --[no-]%s", name)
		} else {
			fmt.Fprintf(&b, "  --%s=VALUE", name)
		}
		if f.def != "" && !f.secret {
			fmt.Fprintf(&b, "  (default: %s)", f.def)
		}
		b.WriteByte('\n')
		writeWrapped(&b, f.usage)
	}
	return b.String()
}

// writeWrapped writes text indented, on lines that fit a terminal.
func writeWrapped(b *strings.Builder, text string) {
	const indent, width = "      ", 96
	column := 0
	for _, word := range strings.Fields(text) {
		switch n := utf8.RuneCountInString(word); {
		case column == 0:
			b.WriteString(indent)
			column = len(indent) + n
		case column+1+n > width:
			b.WriteString("\n" + indent)
			column = len(indent) + n
		default:
			b.WriteByte(' ')
			column += 1 + n
		}
		b.WriteString(word)
	}
	b.WriteByte('\n')
}
