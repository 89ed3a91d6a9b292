package logins

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

const whoMayProject = `
name: shop
x-common: &common
  image: upload://box
  command: [sh, -c, "echo started; while sleep 0.2; do echo tick; done"]
  stop_grace_period: 0s
  network_mode: none
  deploy: {update_config: {monitor: 1ms}, rollback_config: {monitor: 1ms}}
services:
  db: {<<: *common, volumes: ["data:/data"]}
  web: {<<: *common, image: "upload://box:${TAG:-latest}"}
jobs:
  report: {image: "upload://box", command: ["true"], network_mode: none, triggers: {schedule: ["0 0 29 2 *"]}}
volumes:
  data:
`

// refusal matches the ways in which the cluster refuses a login.
var refusal = regexp.MustCompile(`may not |needs an (admin|operator)|[Oo]nly (an )?admins? `)

// TestWhoMay proves testdata/who-may.txt, by running each line as a member, and if that is refused, as an operator and an admin. The
// help of a command that a member may not run must say who may.
func TestWhoMay(t *testing.T) {
	text, err := os.ReadFile("testdata/who-may.txt")
	if err != nil {
		t.Fatal(err)
	}
	const secret = "chosen-secret"
	c, dir := start(t, "--agents=2"), t.TempDir()
	writeFile(t, filepath.Join(dir, "compose.yaml"), whoMayProject)
	writeFile(t, filepath.Join(dir, "cluster.yaml"), "roles: {}")
	levels, users := []string{"member", "operator", "admin"}, map[string]native.User{}
	c.user(t).Must(t, "team", "add", "shop")
	for level, login := range map[string][]string{"member": {"bob", "--team=shop"}, "operator": {"olga", "--no-team"}, "admin": {"ada", "--no-team"}} {
		c.user(t).Typing(secret+"\n").Must(t, "user", "add", login[0], login[1], "--access="+level, "--secret-stdin")
		users[level] = c.login(t, login[0], secret)
	}
	names := map[string]string{
		"IMAGE": strings.TrimPrefix(c.Image, "file://"), "MASTER": c.Master, "CA": filepath.Join(c.Dir, "w/master/identity/authority.crt"),
	}
	for line := range strings.Lines(string(text)) {
		line, want, _ := strings.Cut(strings.TrimSpace(line), "#")
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "root" {
			continue
		}
		if names["HOME"] == "" && (strings.Contains(line, "HOME") || strings.Contains(line, "OTHER")) {
			names["HOME"], names["OTHER"] = agentsByVolume(t, users["member"], "shop_data")
		}
		level, args := words[0], words[1:]
		for i := range args {
			args[i] = regexp.MustCompile(`\b(IMAGE|MASTER|CA|HOME|OTHER|JOB)\b`).ReplaceAllStringFunc(args[i], func(s string) string { return names[s] })
		}
		run := func(level, until string) (string, error) {
			return runUntil(t, users[level], dir, secret+"\n"+secret+"\n", until, args)
		}
		for _, lower := range levels[:slices.Index(levels, level)] {
			if out, err := run(lower, ""); err == nil || !refusal.MatchString(out) {
				t.Errorf("%s: the %s is not refused: %v\n%s", line, lower, err, out)
			}
		}
		out, err := run(level, strings.TrimSpace(want))
		if err != nil || refusal.MatchString(out) {
			t.Fatalf("%s: %v\n%s", line, err, out) // the later lines depend on this one
		}
		names["JOB"] = cmp.Or(regexp.MustCompile(`(?m)^box-\w+$`).FindString(out), names["JOB"])
		if level != "member" {
			if help := users[level].Must(t, append(args, "--help")...); !regexp.MustCompile(`Only (an )?(admin|` + level + `)`).MatchString(help) {
				t.Errorf("%s: its help does not say that only an %s may run it; see whoMay in cli/help.go", line, level)
			}
		}
	}
}

// runUntil runs a command in dir, and returns its output. If until is empty, the command must succeed. Otherwise it must print until,
// and is then killed.
func runUntil(t *testing.T, u native.User, dir, input, until string, args []string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	binary, err := filepath.Abs(native.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	out := &watcher{text: until, seen: cancel}
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Env = append(os.Environ(), "MEZZO_MASTER="+u.Master, "HOME="+u.Home, "XDG_CONFIG_HOME="+u.Home)
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = dir, strings.NewReader(input), out, out
	err = cmd.Run()
	if until != "" && strings.Contains(out.String(), until) {
		return out.String(), nil
	} else if until != "" {
		return out.String(), fmt.Errorf("it has not printed %q", until)
	}
	return out.String(), err
}

// watcher collects output, and calls seen when it contains text, unless that is empty.
type watcher struct {
	strings.Builder
	text string
	seen func()
}

func (w *watcher) Write(p []byte) (int, error) {
	n, err := w.Builder.Write(p)
	if w.text != "" && strings.Contains(w.String(), w.text) {
		w.seen()
	}
	return n, err
}

// agentsByVolume returns the IDs of the agent that has a volume, and of the other one.
func agentsByVolume(t *testing.T, u native.User, volume string) (home, other string) {
	var agents struct{ Items []struct{ ID string } }
	if err := json.Unmarshal([]byte(u.Must(t, "agents", "-o", "json")), &agents); err != nil || len(agents.Items) != 2 {
		t.Fatalf("got the agents %v: %v", agents, err)
	}
	home, other = agents.Items[0].ID, agents.Items[1].ID
	if !strings.Contains(u.Must(t, "volumes", "--filter="+volume, "-o", "json"), `"`+home+`"`) {
		return other, home
	}
	return home, other
}
