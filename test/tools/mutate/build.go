package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"mezzo/test/tools/mutate/probe"
)

// goLines runs the go command, and returns the lines that it prints.
func goLines(ctx context.Context, args ...string) ([]string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s", args[0], err, &stderr)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' }), nil
}

func goList(ctx context.Context, format, patterns string) ([]string, error) {
	return goLines(ctx, append([]string{"list", "-f", format}, strings.Fields(patterns)...)...)
}

// writeOverlay instruments copies of the packages' files, lists them in the file overlay, and returns all mutants.
// The copies don't depend on which mutants are selected, so the next run finds them in the build cache.
func writeOverlay(ctx context.Context, overlay, patterns string) ([]*mutant, error) {
	paths, err := goList(ctx, "{{range .GoFiles}}{{$.Dir}}/{{.}}\n{{end}}", patterns)
	if err != nil {
		return nil, err
	}
	cwd, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	var mutants []*mutant
	copies := map[string]string{}
	for i, path := range paths {
		source, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		source, mutants, err = instrument(strings.TrimPrefix(path, cwd+"/"), source, mutants)
		if err != nil {
			return nil, err
		}
		copies[path] = fmt.Sprintf("%s-%d-%s", overlay, i, filepath.Base(path))
		if err := os.WriteFile(copies[path], source, 0o600); err != nil {
			return nil, err
		}
	}
	if len(mutants) > probe.MaxID {
		return nil, fmt.Errorf("%d mutants are too many: select fewer packages", len(mutants))
	}
	text, err := json.Marshal(map[string]any{"Replace": copies})
	if err != nil {
		return nil, err
	}
	return mutants, os.WriteFile(overlay, text, 0o600)
}

// buildSuites compiles the tests of each package that has any, into the directory of the overlay.
func buildSuites(ctx context.Context, overlay, patterns string) ([]suite, error) {
	dirs, err := goList(ctx, "{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}", patterns)
	if err != nil {
		return nil, err
	}
	var suites []suite
	for i, dir := range dirs {
		s := suite{dir: dir, binary: fmt.Sprintf("%s-%d.test", overlay, i)}
		if _, err := goLines(ctx, "test", "-c", "-vet=off", "-ldflags=-s", "-overlay", overlay, "-o", s.binary, dir); err != nil {
			return nil, err
		}
		suites = append(suites, s)
	}
	return suites, nil
}
