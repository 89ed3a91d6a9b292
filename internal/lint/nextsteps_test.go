package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// whoMayFile says who may run each command. TestWhoMay in that package proves each line on a secured cluster.
const whoMayFile = "test/integration/logins/testdata/who-may.txt"

// notForMembers lists the code whose messages no plain member of a team gets, as prefixes of paths.
var notForMembers = []string{
	"test/", "docs/", "packaging/", "internal/testenv/",
	"agent/httpapi/page.go", // "mezzo agent" is the title of that page
	// They need root on a machine of the cluster.
	"cmd/mezzo/", "cli/setup/", "replog/", "access/authority/", "access/enroll/", "internal/workformat/", "master/roster/machine.go",
	"cli/masterlog/", "api/mezzo/backup/", "orchestrator/core/oldrecords.go",
	// They answer or explain only the commands of operators and admins.
	"master/history/pause.go", "backup/restore.go", "backup/repository/change.go", "api/mezzo/repository/key.go", "api/mezzo/machines/",
	"gateway/machines/", "master/core/drain.go", "access/directory/files.go", "access/directory/state.go", "access/directory/teams.go",
	"access/store/", "cli/auth/user.go",
	"cli/cluster/authority.go", "cli/cluster/backup.go", "cli/cluster/repository.go", "cli/machine/drain", "cli/machine/remove.go",
	"cli/internal/cmdutil/revoked.go", "cli/cluster/doctor.go",
}

// TestNextSteps checks each command that a message, a help text or the web UI names to a team's member. Either the member may run
// the command, or the same clause says who may, as in "an admin runs `mezzo recover h1`".
func TestNextSteps(t *testing.T) {
	commands := readCommands(t)
	who, flags := readWhoMay(t, commands)
	count := 0
	eachMessage(t, func(place, text string) {
		if !strings.Contains(text, "mezzo ") {
			return
		}
		for _, clause := range clauseEnd.Split(text, -1) {
			for _, m := range namedCommand.FindAllStringSubmatch(clause, -1) {
				name, words := commands.find(m[2])
				if name == "" || slices.Contains(words, "--help") {
					continue
				}
				count++
				switch says := saysWho[who[name]]; {
				case who[name] == "":
					t.Errorf("%s names `mezzo %s`; add a line that runs it to %s, and run TestWhoMay", place, name, whoMayFile)
				case says != nil && m[1] == "" && !says.MatchString(clause):
					t.Errorf("%s names `mezzo %s`, which a member may not run; say %s in the same clause: %q", place, name, says, clause)
				}
				for _, flag := range flagsIn(words) {
					if who[name] != "" && !flags[name+" "+flag] {
						t.Errorf("%s names `mezzo %s %s`; use that flag in %s, and run TestWhoMay", place, name, flag, whoMayFile)
					}
				}
			}
		}
	})
	if count < 400 {
		t.Errorf("found only %d commands in messages: does the pattern still match?", count)
	}
}

var (
	// namedCommand matches a command after a backtick, a colon, a tag of HTML or a quote, or at the start of a text.
	namedCommand = regexp.MustCompile("(?:^|[`>\"]|: |&& )(sudo )?mezzo ([a-z][^`<\"\n&|;,]*)")
	clauseEnd    = regexp.MustCompile(`[.;]\s+|\n\n`)
	// saysWho matches the words that name who may run a command, for the first column of whoMayFile. An admin may do all that an
	// operator may. `sudo mezzo …` needs no such words.
	saysWho = map[string]*regexp.Regexp{
		"operator": regexp.MustCompile(`(?i)an\s+(admin|operator)`),
		"admin":    regexp.MustCompile(`(?i)an\s+admin`),
		"root":     regexp.MustCompile(`(?i)an\s+admin`),
	}
)

// commandSet contains the names of all commands, such as "volumes rm".
type commandSet map[string]bool

// readCommands returns the commands in the generated reference.
func readCommands(t *testing.T) commandSet {
	all := commandSet{}
	row := regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\|.*\\|(.*)\\|$") // the last cell lists the subcommands
	for _, m := range row.FindAllStringSubmatch(readText(t, "../../docs/reference/commands.md"), -1) {
		all[m[1]] = true
		for _, sub := range inlineCode.FindAllString(m[2], -1) {
			all[m[1]+" "+strings.Trim(sub, "`")] = true
		}
	}
	return all
}

// find returns the longest name of a command with which a line begins, or "", and the other words of the line.
func (c commandSet) find(line string) (name string, rest []string) {
	words := strings.Fields(line)
	for n := len(words); n > 0; n-- {
		if name := strings.Join(words[:n], " "); c[name] {
			return name, words[n:]
		}
	}
	return "", nil
}

// flagsIn returns the flags among the arguments of a command, without their values.
func flagsIn(words []string) (flags []string) {
	for _, word := range words {
		if word == "--" {
			break
		}
		if flag, _, _ := strings.Cut(word, "="); len(flag) > 1 && flag[0] == '-' {
			flags = append(flags, flag)
		}
	}
	return flags
}

// readWhoMay returns who may run each command, and the set of the pairs "COMMAND FLAG" that whoMayFile runs.
func readWhoMay(t *testing.T, commands commandSet) (who map[string]string, flags map[string]bool) {
	who, flags = map[string]string{}, map[string]bool{}
	for line := range strings.Lines(readText(t, "../../"+whoMayFile)) {
		line, _, _ = strings.Cut(line, "#")
		level, command, found := strings.Cut(line, " ")
		if !found {
			continue
		}
		name, words := commands.find(command)
		if name == "" || who[name] != "" && who[name] != level {
			t.Errorf("%s: %q names no command, or contradicts an earlier line", whoMayFile, line)
		}
		who[name] = level
		for _, flag := range flagsIn(words) {
			flags[name+" "+flag] = true
		}
	}
	return who, flags
}

// eachMessage calls visit with each text of the Go code and of the web UI that a member can get.
func eachMessage(t *testing.T, visit func(place, text string)) {
	isForMembers := func(path string) bool {
		return !slices.ContainsFunc(notForMembers, func(prefix string) bool { return strings.HasPrefix(shortPath(path), prefix) })
	}
	for _, p := range packages(t) {
		for _, path := range p.files(p.GoFiles) {
			if isForMembers(path) {
				eachGoText(t, path, visit)
			}
		}
	}
	comment := regexp.MustCompile(`(?s)/\*.*?\*/|(?m:^\s*//[^\n]*)`)
	err := filepath.WalkDir("../../ui/src", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasPrefix(filepath.Ext(path), ".ts") {
			visit(strings.TrimPrefix(path, "../../"), comment.ReplaceAllString(readText(t, path), ""))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// eachGoText calls visit with each string of a file. It joins the operands of +, and fills in the file's own constants. It skips the
// examples of commands, and the daemons' logs.
func eachGoText(t *testing.T, path string, visit func(place, text string)) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	constants := map[string]string{}
	var textOf func(ast.Expr) string
	textOf = func(e ast.Expr) string {
		switch e := e.(type) {
		case *ast.BasicLit:
			text, _ := strconv.Unquote(e.Value) // empty for a number
			return text
		case *ast.BinaryExpr:
			return textOf(e.X) + textOf(e.Y)
		case *ast.Ident:
			if text, found := constants[e.Name]; found {
				return text
			}
		}
		return "X"
	}
	var walk func(n ast.Node) bool
	walk = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GenDecl:
			for _, s := range n.Specs {
				if v, ok := s.(*ast.ValueSpec); ok && n.Tok == token.CONST && len(v.Values) == 1 {
					constants[v.Names[0].Name] = textOf(v.Values[0])
				}
			}
		case *ast.KeyValueExpr:
			key, ok := n.Key.(*ast.Ident)
			return !ok || key.Name != "Example"
		case *ast.CallExpr:
			return !isLogCall(n)
		case *ast.BasicLit:
			visit(shortPath(path)+":"+strconv.Itoa(fset.Position(n.Pos()).Line), textOf(n))
		case *ast.BinaryExpr:
			if n.Op != token.ADD {
				return true
			}
			visit(shortPath(path)+":"+strconv.Itoa(fset.Position(n.Pos()).Line), textOf(n))
			ast.Inspect(n, func(inner ast.Node) bool { // An operand may be a call with texts of its own.
				if call, ok := inner.(*ast.CallExpr); ok {
					ast.Inspect(call, walk)
					return false
				}
				return true
			})
			return false
		}
		return true
	}
	ast.Inspect(f, walk)
}

// isLogCall reports whether a call looks like x.log.Warn(…).
func isLogCall(call *ast.CallExpr) bool {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	logger, ok := method.X.(*ast.SelectorExpr)
	return ok && strings.EqualFold(logger.Sel.Name, "log")
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
