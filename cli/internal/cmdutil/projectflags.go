package cmdutil

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"mezzo/cli/compose"
)

// ProjectFlags are the flags that choose a Compose file and its project. As in Docker Compose, they may stand before any
// command: `mezzo -f prod.yaml logs web`.
type ProjectFlags struct {
	options compose.Options
	line    []string // the whole command line, without the program
}

// AddProjectFlags adds the flags that set o.
func AddProjectFlags(f *pflag.FlagSet, o *compose.Options) {
	f.StringArrayVarP(&o.Files, "file", "f", nil, "Compose `file`, or - for stdin; can be repeated, and later files override earlier ones")
	f.StringVarP(&o.Name, "project", "p", "", "`name` of the project (default: the file's name key, or the name of its directory)")
	f.StringArrayVar(&o.Profiles, "profile", nil, "also use the services of this `profile`; can be repeated")
	f.StringArrayVar(&o.EnvFiles, "env-file", nil, "read variables from this `file` instead of .env; can be repeated")
	f.SetNormalizeFunc(ComposeFlagNames)
}

// CutProjectFlags returns the ProjectFlags before the command in a command line, and the line without them.
func CutProjectFlags(args []string) (p ProjectFlags, rest []string, err error) {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	AddProjectFlags(f, &p.options)
	p.line = slices.Clone(args)
	var own []string
	for len(args) > 0 && len(args[0]) > 1 && args[0][0] == '-' && args[0] != "--" {
		name, isLong := strings.CutPrefix(args[0], "--")
		name, _, hasValue := strings.Cut(name, "=")
		flag := f.Lookup(name)
		if !isLong {
			flag, hasValue = f.ShorthandLookup(args[0][1:2]), len(args[0]) > 2
		}
		words := 1
		if !hasValue && (flag != nil || slices.Contains([]string{"master", "context", "team", "output", "-o"}, name)) {
			words = min(2, len(args))
		}
		if flag != nil {
			own = append(own, args[:words]...)
		} else {
			rest = append(rest, args[:words]...)
		}
		args = args[words:]
	}
	if err := f.Parse(own); err != nil {
		return p, nil, err
	}
	for _, name := range slices.Concat(p.options.Files, p.options.EnvFiles) {
		if _, err := os.Stat(name); err != nil && name != "-" { // a command must not fall back on another project
			return p, nil, fmt.Errorf("read the Compose file: %w", err)
		}
	}
	return p, append(rest, args...), nil
}

// NamesProject reports whether the user has chosen a project before the command. A service's name then means none of another.
func (p ProjectFlags) NamesProject() bool { return len(p.options.Files) > 0 || p.options.Name != "" }

// ComposeOptions completes the options that a command's own flags have set.
func (d Deps) ComposeOptions(o compose.Options) (compose.Options, error) {
	before := d.Project.options
	o.Files, o.Name = slices.Concat(before.Files, o.Files), cmp.Or(o.Name, before.Name)
	o.Profiles, o.EnvFiles = slices.Concat(before.Profiles, o.Profiles), slices.Concat(before.EnvFiles, o.EnvFiles)
	o.Environ, o.Stdin = d.Environ, d.Stdin
	var err error
	o.Dir, err = os.Getwd()
	return o, err
}
