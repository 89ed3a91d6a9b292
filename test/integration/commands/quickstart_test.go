package commands

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// quickStartStep says how a reader uses a command of the README's quick start, and what the reader sees.
type quickStartStep struct {
	prints  string // a regular expression
	endless bool   // it runs until Ctrl-C
	types   string // if not empty, the command gets a terminal with this input
}

// quickStartSteps has a step for each command, by the command's first two words.
var quickStartSteps = map[string]quickStartStep{
	"sudo bin/mezzo":      {prints: `http://127\.0\.0\.1:5050`, endless: true},
	"bin/mezzo run":       {prints: `(?m)^hello from \S+`},
	"bin/mezzo up":        {prints: `hello/web +healthy +2/2 .*8080`},
	"curl localhost:8080": {prints: `Welcome`},
	"bin/mezzo logs":      {prints: `(?s)listening.*listening`, endless: true},
	"bin/mezzo exec":      {prints: `Welcome`, types: "cat /www/index.html; exit"},
	"bin/mezzo top":       {prints: `web`},
	"bin/mezzo scale":     {prints: `4 of 4|4/4`},
	"bin/mezzo describe":  {prints: `nginx:1\.27`},
	"bin/mezzo down":      {prints: `web: removed`},
}

// preparations matches the commands of the quick start that `make test` has performed already.
var preparations = regexp.MustCompile(`^(sudo apt-get install|stat |make build)`)

// TestQuickStart reads the README's quick start, and runs its commands word for word on a host of its own.
// Two things differ from a reader's machine. The agent needs no cgroups v2, and Docker Hub is a registry
// in the test, whose nginx is busybox's web server.
func TestQuickStart(t *testing.T) {
	testenv.Story(t)
	testenv.NeedProgram(t, "curl", "script")
	readme, err := os.ReadFile("../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	section := regexp.MustCompile(`(?s)\n## Try it in five minutes\n(.*?)\n## `).FindSubmatch(readme)
	if section == nil {
		t.Fatal("the README has no quick start")
	}
	before, rest, _ := strings.Cut(string(section[1]), "```yaml\n")
	composeFile, after, _ := strings.Cut(rest, "```\n")
	// A block with a prompt also shows output, and the test skips that.
	text := regexp.MustCompile(`(?m)^ {4}\$ (.*\n)( {4}[^$].*\n)*`).ReplaceAllString(before+after, "    $1")

	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		h := n.AddHost("laptop", 512)
		settings := prepareQuickStart(t, n, h, composeFile)
		ran := 0
		for _, m := range regexp.MustCompile(`(?m)^ {4}((\S+ \S+).*)`).FindAllStringSubmatch(text, -1) {
			line := m[1]
			if preparations.MatchString(line) {
				continue
			}
			step, ok := quickStartSteps[m[2]]
			if !ok {
				t.Fatalf("quickStartSteps lacks the command: %s", line)
			}
			n.Logf("%s", line)
			script := "exec " + line
			if step.types != "" {
				script = fmt.Sprintf("echo '%s' | script --quiet --return --command '%s' /dev/null", step.types, line)
			}
			p := h.Spawn("sh", "-c", settings+script)
			prints := regexp.MustCompile(step.prints)
			if step.endless {
				n.Until(line, func() bool { return p.Ended() || prints.MatchString(p.Output()) })
				defer p.Signal(syscall.SIGKILL)
			}
			if !step.endless && p.Wait() != 0 || step.endless && p.Ended() || !prints.MatchString(p.Output()) {
				t.Fatalf("%s\nhas failed, or does not print %#q:\n%s", line, step.prints, p.Output())
			}
			ran++
		}
		if ran != len(quickStartSteps) {
			t.Errorf("found %d commands in the README, want %d", ran, len(quickStartSteps))
		}
	})
}

// prepareQuickStart gives the host a checkout with bin/mezzo and compose.yaml, and a mirror of Docker Hub. It returns
// the shell commands that enter the checkout and set up the environment.
func prepareQuickStart(t *testing.T, n *netns.Network, h *netns.Host, composeFile string) (settings string) {
	registry := imagetest.NewRegistry(t)
	for name, o := range map[string]imagetest.Options{
		"library/busybox:1.36": {},
		"library/nginx:1.27": {
			Cmd:   []string{"sh", "-c", "httpd -p 80 -h /www; echo listening; exec sleep 100000"},
			Files: map[string]string{"www/index.html": "Welcome\n"},
		},
	} {
		image, err := imagetest.Build(o)
		if err != nil {
			t.Fatal(err)
		}
		registry.Push(t, name, image)
	}
	mirror := h.Listen("127.0.0.1:5000")
	go func() {
		_ = http.Serve(mirror, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: registry.Host})) // until the test ends
	}()

	for name, text := range map[string]string{
		"checkout/compose.yaml":        composeFile,
		"mirrors/docker.io/hosts.toml": "[host.\"http://127.0.0.1:5000\"]\ncapabilities = [\"pull\", \"resolve\"]\n",
		"path/sudo":                    "#!/bin/sh\nexec \"$@\"\n", // the test is root already
	} {
		path := filepath.Join(n.Dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	h.Sh(fmt.Sprintf("cd %s/checkout; mkdir bin; ln -s '%s' bin/mezzo", n.Dir, n.Binary))
	return fmt.Sprintf("cd %s/checkout; export PATH=%[1]s/path:$PATH MESOS_REGISTRY_HOSTS_DIR=%[1]s/mirrors MESOS_WORK_DIR=%s "+
		"MESOS_ISOLATION=none MESOS_CONTAINERD=private; ", n.Dir, h.WorkDir())
}
