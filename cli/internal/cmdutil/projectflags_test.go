package cmdutil

import (
	"strings"
	"testing"
)

func TestCutProjectFlags(t *testing.T) {
	for line, want := range map[string]string{
		"-f doc.go --team web -pshop logs -f -p db": "doc.go|shop|--team web logs -f -p db",
		"--project-name=shop --file - up -f x":      "-|shop|up -f x",
		"--master m run -p 80:80 nginx":             "||--master m run -p 80:80 nginx",
		"--help":                                    "||--help",
		"-f nosuch.yaml down":                       "no such file",
		"-p":                                        "needs an argument",
	} {
		p, rest, err := CutProjectFlags(strings.Fields(line))
		got := strings.Join(p.options.Files, ",") + "|" + p.options.Name + "|" + strings.Join(rest, " ")
		if err != nil && !strings.Contains(err.Error(), want) || err == nil && got != want {
			t.Errorf("%s: got %q, %v; want %q", line, got, err, want)
		}
	}
}
