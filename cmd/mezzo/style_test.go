package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"mezzo/internal/testenv"
)

// shortFlags says what each short flag stands for, in every command.
var shortFlags = map[string]string{
	"a": "all", "d": "detach", "e": "env", "f": "file", "i": "stdin", "n": "tail", "o": "output", "p": "project", "q": "quiet",
	"t": "tty", "T": "no-tty", "u": "user", "v": "volume", "w": "watch",
}

// borrowedFlags are the short flags that mean something else in one command, because they do in docker, kubectl or mpirun.
var borrowedFlags = []string{
	"logs -f --follow", "logs -p --previous", "services events -f --follow", "down -v --volumes",
	"run -p --publish", "run -w --workdir", "run -l --label", "run -m --memory", "mpirun -n --ranks",
	"exec -w --workdir", "kill -s --signal", "logs -t --timestamps",
}

// withoutJSON are the commands that print no result, only a confirmation or a file.
var withoutJSON = []string{"context ca", "token", "admin prepare-shutdown"}

// walkCommands calls visit for each command below c, with a name such as "roles quota set".
func walkCommands(c *cobra.Command, visit func(name string, c *cobra.Command)) {
	for _, sub := range c.Commands() {
		visit(strings.TrimPrefix(sub.CommandPath(), "mezzo "), sub)
		walkCommands(sub, visit)
	}
}

// output runs a command line, and returns its exit code with all that it prints.
func output(line string) (int, string) {
	var out testenv.Output
	code := run(process{args: strings.Fields(line), stdout: &out, stderr: &out})
	return code, out.String()
}

// TestStyle checks every command against the style that cli/style.go describes.
func TestStyle(t *testing.T) {
	root := rootCommand(process{})
	walkCommands(root, func(name string, c *cobra.Command) {
		var problems []string
		if c.Parent() == root && c.GroupID == "" {
			problems = append(problems, "add it to a section of allCommands in cli/help.go")
		}
		if !c.DisableFlagParsing { // daemons have Mesos's flags
			problems = slices.Concat(problems, nameProblems(c), flagProblems(name, c), exampleProblems(c))
		}
		for _, p := range problems {
			t.Errorf("mezzo %s: %s", name, p)
		}
	})
}

func nameProblems(c *cobra.Command) (problems []string) {
	find := func(parent *cobra.Command, name string) *cobra.Command {
		if found, _, _ := parent.Find([]string{name}); found != parent {
			return found
		}
		return nil
	}
	for _, name := range c.Aliases {
		if find(c.Parent(), name) != c {
			problems = append(problems, "its alias "+name+" leads to another command")
		}
	}
	if slices.Contains([]string{"list", "remove", "delete", "del"}, c.Name()) {
		problems = append(problems, "name it ls or rm")
	}
	isTop := c.Parent() == c.Root()
	if isTop && strings.HasPrefix(c.Short, "List") && find(c, "ls") == nil {
		problems = append(problems, "it lists, but not with ls: add it to listers in cli/style.go")
	}
	if find(c, "ls") != nil && c.Flags().Lookup("output") == nil {
		problems = append(problems, "it does not list when it stands alone")
	}
	return problems
}

func flagProblems(name string, c *cobra.Command) (problems []string) {
	if !c.HasSubCommands() && c.Flags().ShorthandLookup("o") == nil && !slices.Contains(withoutJSON, name) {
		problems = append(problems, "it lacks -o json")
	}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		isBorrowed := slices.Contains(borrowedFlags, name+" -"+f.Shorthand+" --"+f.Name)
		if f.Shorthand != "" && shortFlags[f.Shorthand] != f.Name && !isBorrowed {
			problems = append(problems, "-"+f.Shorthand+" means --"+f.Name+", unlike in other commands")
		}
		for short, long := range shortFlags {
			if f.Name == long && f.Shorthand != short {
				problems = append(problems, "--"+long+" is also -"+short+" in other commands")
			}
		}
		underscores := "--" + strings.ReplaceAll(f.Name, "-", "_")
		if strings.Contains(f.Name, "-") && strings.Contains(c.Long+c.Example, underscores) {
			problems = append(problems, "its help writes "+underscores+" without dashes")
		}
		if c.Flags().Lookup(underscores[2:]) != f {
			problems = append(problems, "it does not accept "+underscores)
		}
	})
	return problems
}

// examplePattern matches a mezzo command in an example, also in a pipeline, and captures its arguments.
var examplePattern = regexp.MustCompile(`(?m)(?:^ +|\| )(?:sudo )?mezzo (.*?)(?: [|<&].*| \\)?$`)

func exampleProblems(c *cobra.Command) (problems []string) {
	examples := examplePattern.FindAllStringSubmatch(c.Example, -1)
	if len(examples) == 0 {
		return []string{"its help has no example"}
	}
	for _, m := range examples {
		if why := checkCommandLine(splitWords(m[1])); why != "" {
			problems = append(problems, "the example `mezzo "+m[1]+"` is wrong: "+why)
		}
	}
	return problems
}

// TestNounsList checks that all spellings of a noun's list do the same. Here they all ask a master that is down.
func TestNounsList(t *testing.T) {
	for _, noun := range []string{
		"service", "task", "volume", "secret", "image", "network", "user", "acl", "role", "framework", "node",
		"role quota", "role weight", "team webhook",
	} {
		for _, form := range []string{noun, noun + "s", noun + " ls", noun + "s ls", noun + " list"} {
			code, out := output("mezzo " + form + " -o json --master=127.0.0.1:1")
			if code != 1 || !strings.Contains(out, "no master answers at 127.0.0.1:1") {
				t.Errorf("mezzo %s: exit code %d: %s", form, code, out)
			}
		}
	}
}

// TestHelpFitsOneScreen checks the two helps that a new user reads first.
func TestHelpFitsOneScreen(t *testing.T) {
	for _, line := range []string{"mezzo", "mezzo --help", "mezzo help", "mezzo local --help"} {
		_, out := output(line)
		lines := strings.Split(strings.TrimSpace(out), "\n")
		if len(lines) > 24 || slices.ContainsFunc(lines, func(l string) bool { return len(l) > 84 }) {
			t.Errorf("%s prints %d lines, or long ones:\n%s", line, len(lines), out)
		}
	}
	_, help := output("mezzo local --help")
	names := newLocal(process{}, "mezzo local").flags.Names()
	for _, m := range regexp.MustCompile(`(?m)^  --(\w+)=`).FindAllStringSubmatch(help, -1) {
		if !slices.Contains(names, m[1]) {
			t.Errorf("the help of mezzo local shows --%s, which is no flag", m[1])
		}
	}
}

// TestAllCommandsFitOneScreen checks the size of `mezzo --help-all`, and that it lists only commands that exist.
func TestAllCommandsFitOneScreen(t *testing.T) {
	_, out := output("mezzo --help-all")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) > 45 || slices.ContainsFunc(lines, func(l string) bool { return len(l) > 100 }) {
		t.Errorf("it prints %d lines, or long ones; put a rare command below a noun, such as admin:\n%s", len(lines), out)
	}
	root := rootCommand(process{})
	want := []string{"completion"}
	for _, c := range root.Commands() {
		want = append(want, c.Name())
	}
	var got []string
	for _, m := range regexp.MustCompile(`(?m)^  ([a-z, -]+?)  +[A-Z]`).FindAllStringSubmatch(out, -1) {
		got = append(got, strings.Split(m[1], ", ")...)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("it lists\n%q, want\n%q", got, want)
	}
}

// TestRunHelp checks that `mezzo run --help` lists twenty flags, and that --help-all lists each flag once.
func TestRunHelp(t *testing.T) {
	flagsIn := func(line string) (names []string) {
		_, help := output(line)
		for _, m := range regexp.MustCompile(`(?m)^  (?:-\w, |    )--(\S+)`).FindAllStringSubmatch(help, -1) {
			names = append(names, m[1])
		}
		slices.Sort(names)
		return names
	}
	if common := flagsIn("mezzo run --help"); len(common) != 20 {
		t.Errorf("--help lists %d flags, want 20: %q", len(common), common)
	}
	c, _, _ := rootCommand(process{}).Find([]string{"run"})
	c.InitDefaultHelpFlag()
	var want []string
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			want = append(want, f.Name)
		}
	})
	if got := flagsIn("mezzo run --help-all"); !slices.Equal(got, want) {
		t.Errorf("--help-all lists\n%q, want\n%q", got, want)
	}
}
