package lint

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

var (
	fencedCode   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	inlineCode   = regexp.MustCompile("`[^`\n]*`")
	markdownLink = regexp.MustCompile(`\]\(([^)\s:]+)\)`) // a target with a colon is a URL
	notInAnchor  = regexp.MustCompile(`[^\pL\pN_ -]`)
	// docsPath matches a page that any file names by its path from the top of the repository, but not the end of a URL.
	docsPath = regexp.MustCompile(`(?:^|[^\w/]|\.\./|/doc/mezzo/)(docs/[\w/.-]+\.(?:md|png)(?:#[\w-]+)?)`)
)

// TestLinks checks that each relative link of a Markdown file, and each page of docs/ that any file names, leads to a
// file and a heading that exist. It also checks that the index lists each page.
func TestLinks(t *testing.T) {
	const top = "../.."
	indexed, links := map[string]bool{}, 0
	var pages []string
	err := filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", ".e2e", "node_modules", "bin", "dist"}, d.Name()):
			return filepath.SkipDir
		case !d.Type().IsRegular() || strings.HasSuffix(path, ".proto") || isGenerated(path): // these name the pages of Mesos
			return nil
		}
		data, err := os.ReadFile(path)
		check := func(dir, target string) {
			links++
			file, anchor, _ := strings.Cut(target, "#")
			if file == "" {
				file = d.Name()
			}
			file = filepath.Join(dir, file)
			indexed[file] = indexed[file] || d.Name() == "README.md" && strings.HasPrefix(path, top+"/docs/")
			if why := brokenLink(file, anchor); why != "" {
				t.Errorf("%s names %s: %s", strings.TrimPrefix(path, top+"/"), target, why)
			}
		}
		for line := range bytes.Lines(data) {
			if bytes.Contains(line, []byte("docs/")) { // much faster than the pattern
				for _, m := range docsPath.FindAllSubmatch(line, -1) {
					check(top, string(m[1]))
				}
			}
		}
		if filepath.Ext(path) == ".md" {
			pages = append(pages, path)
			for _, target := range linksOf(data) {
				check(filepath.Dir(path), target)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if links < 500 {
		t.Errorf("found only %d links: has their form changed?", links)
	}
	for _, page := range pages {
		if strings.HasPrefix(page, top+"/docs/") && page != top+"/docs/README.md" && !indexed[page] {
			t.Errorf("no README.md in docs/ links to %s: add it to the index", strings.TrimPrefix(page, top+"/"))
		}
	}
}

// TestPackagedLinks checks that the pages for users link only to files that the packages install beside them.
func TestPackagedLinks(t *testing.T) {
	const top = "../../"
	list, err := os.ReadFile(top + "packaging/doc.txt")
	if err != nil {
		t.Fatal(err)
	}
	patterns := strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(string(list))), `\*`, ".*") // git's * also matches a slash
	packaged := regexp.MustCompile("^(" + strings.ReplaceAll(patterns, "\n", "|") + ")$")
	pages, _ := filepath.Glob(top + "docs/*/*.md") // only a bad pattern is an error
	deeper, _ := filepath.Glob(top + "docs/*/*/*.md")
	for _, page := range slices.Concat(pages, deeper) {
		if strings.Contains(page, "/design/") {
			continue
		}
		data, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, target := range linksOf(data) {
			file, _, _ := strings.Cut(target, "#")
			if file != "" && !packaged.MatchString(strings.TrimPrefix(filepath.Join(filepath.Dir(page), file), top)) {
				t.Errorf("%s links to %s, which the packages lack: add it to packaging/doc.txt", strings.TrimPrefix(page, top), file)
			}
		}
	}
}

// linksOf returns the targets of a page's relative links.
func linksOf(page []byte) (targets []string) {
	for _, m := range markdownLink.FindAllSubmatch(inlineCode.ReplaceAll(fencedCode.ReplaceAll(page, nil), nil), -1) {
		targets = append(targets, string(m[1]))
	}
	return targets
}

// brokenLink returns why a link to the file and its anchor, which may be empty, leads nowhere. It returns "" for a good link.
func brokenLink(file, anchor string) string {
	if _, err := os.Stat(file); err != nil {
		return "there is no such file"
	}
	if anchor == "" {
		return ""
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	for line := range strings.Lines(string(data)) {
		// GitHub makes an anchor from a heading in this way.
		marks, title, _ := strings.Cut(line, "# ")
		if strings.Trim(marks, "#") == "" && strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(title), ""), " ", "-") == anchor {
			return ""
		}
	}
	return "the page has no such heading"
}
