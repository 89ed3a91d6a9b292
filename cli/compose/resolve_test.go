package compose

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestResolve checks that the resolved file stands alone, and means what its sources mean.
func TestResolve(t *testing.T) {
	o := Options{Dir: t.TempDir(), Environ: []string{"TAG=2"}}
	for name, text := range map[string]string{
		"compose.yaml": `
name: shop
services:
  web: {image: "web:${TAG}", command: echo $$HOME, env_file: web.env, volumes: ["./data:/data"], depends_on: [db]}
  db: {image: "db:${DB:?set it}"}
  tool: {image: tool, profiles: [tools]}`,
		"compose.override.yaml": `services: {web: {environment: {A: override}}}`,
		"web.env":               "A=file\nB='p$w'\n",
	} {
		if err := os.WriteFile(filepath.Join(o.Dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got := ServiceNames(t.Context(), o); !slices.Equal(got, []string{"db", "tool", "web"}) {
		t.Errorf("a file that lacks a variable has the services %q", got)
	}
	o.Environ = append(o.Environ, "DB=1")
	first, err := Resolve(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	text, _ := first.Text(false)
	for _, want := range []string{"image: web:2", "$$HOME", "A: override", "B: p$$w", "source: ./data"} {
		if !strings.Contains(string(text), want) || strings.Contains(string(text), "env_file") {
			t.Errorf("the file lacks %q, or has env_file:\n%s", want, text)
		}
	}
	second, err := Resolve(t.Context(), Options{Dir: t.TempDir(), Files: []string{"-"}, Stdin: strings.NewReader(string(text))})
	if err != nil {
		t.Fatal(err)
	}
	if again, _ := second.Text(false); string(again) != string(text) {
		t.Errorf("read again, the file is\n%s\nwant\n%s", again, text)
	}
	o.Services = []string{"tool"}
	if only, err := Resolve(t.Context(), o); err != nil || !slices.Equal(only.Services(), o.Services) {
		t.Errorf("a named service in a profile: got %v, %v", only, err)
	}
}
