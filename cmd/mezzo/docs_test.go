package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// commandLinePattern matches a mezzo command in an indented Markdown code block, also after a prompt such as "h1$ ",
// and captures its arguments.
var commandLinePattern = regexp.MustCompile(`(?m)^ {4}(?: *\w*\$ )?(?:sudo )?(?:bin/)?mezzo (.*)$`)

// TestDocs checks that the mezzo command lines in the README and the docs parse. It does not run
// them; test/integration/commands runs some.
func TestDocs(t *testing.T) {
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	sorted, err := filepath.Glob("../../docs/[^d]*/*.md") // all folders but design
	if err != nil {
		t.Fatal(err)
	}
	pages = append(pages, sorted...)
	lines := 0
	for _, page := range append(pages, "../../README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range commandLinePattern.FindAllStringSubmatch(string(text), -1) {
			lines++
			if why := checkCommandLine(splitWords(m[1])); why != "" {
				t.Errorf("%s: mezzo %s: %s", filepath.Base(page), m[1], why)
			}
		}
	}
	if lines < 20 { // guards against a pattern that no longer matches the docs
		t.Errorf("found %d command lines in the docs, want at least 20", lines)
	}
}

// TestQuotedCommandsExist checks each command that an error, a help text, an alert or a page quotes, as in `mezzo ps`.
func TestQuotedCommandsExist(t *testing.T) {
	root := rootCommand(process{args: []string{"mezzo"}})
	root.InitDefaultCompletionCmd()
	quoted := regexp.MustCompile("`(?:sudo )?mezzo ([a-z][a-z-]*)( [^`\n]*)?`")
	subcommand := regexp.MustCompile(`^ [a-z][a-z-]*`)
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", ".e2e", "node_modules", "design"}, d.Name()): // design notes name rejected commands
			return filepath.SkipDir
		case d.Name() == "CHANGELOG.md": // it names removed commands
			return nil
		case !slices.Contains([]string{".go", ".md", ".yml", ".conf"}, filepath.Ext(path)) || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		text, err := os.ReadFile(path)
		for _, m := range quoted.FindAllSubmatch(text, -1) {
			if c, _, _ := root.Find([]string{string(m[1])}); c == root {
				t.Errorf("%s quotes `mezzo %s`, which is no command", path, m[1])
			} else if next := subcommand.Find(m[2]); string(m[1]) == "admin" && next != nil {
				if sub, _, _ := c.Find(strings.Fields(string(next))); sub == c {
					t.Errorf("%s quotes `mezzo admin%s`, which is no command", path, next)
				}
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// checkCommandLine returns the reason why args is not a valid command line, or "" if it is valid.
func checkCommandLine(args []string) string {
	var out bytes.Buffer
	for len(args) > 2 && (args[0] == "-f" || args[0] == "-p") { // see cli.CutProjectFlags
		args = args[2:]
	}
	root := rootCommand(process{args: args, stdout: &out, stderr: &out})
	c, rest, err := root.Find(args)
	if err != nil {
		return err.Error()
	}
	if c == root {
		return "missing subcommand"
	}
	if c.DisableFlagParsing { // daemons parse their own flags, so get the names from shell completion
		complete := c.ValidArgsFunction
		names, _ := complete(c, nil, "")
		for _, a := range rest {
			// Convert --name=value and --no-name to "--name=", the form that completion returns.
			name, _, _ := strings.Cut(strings.TrimPrefix(a, "--no-"), "=")
			name = "--" + strings.TrimPrefix(name, "--") + "="
			if !slices.Contains(names, name) {
				return a + " is not a flag of this command"
			}
		}
		return ""
	}
	if err := c.ParseFlags(rest); err != nil {
		return err.Error()
	}
	if c.Args != nil {
		if err := c.Args(c, c.Flags().Args()); err != nil {
			return err.Error()
		}
	}
	return ""
}

// splitWords splits a line like a shell. It drops comments, redirections and "…", which stands for more words.
func splitWords(line string) (all []string) {
	var word strings.Builder
	inWord, quote := false, rune(0)
	endWord := func() {
		if inWord && word.String() != "…" {
			all = append(all, word.String())
		}
		word.Reset()
		inWord = false
	}
	for _, r := range line {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '\'' || r == '"':
			quote, inWord = r, true
		case strings.ContainsRune("#>|&", r) && !inWord:
			endWord()
			return all
		case r == ' ' || r == '\t':
			endWord()
		default:
			inWord = true
			word.WriteRune(r)
		}
	}
	endWord()
	return all
}
