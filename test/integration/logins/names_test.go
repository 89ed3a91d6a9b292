package logins

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// namesReads are the reads of TestNamesAcrossTeams. Each must print the text after "#". Only team alpha has their names.
const namesReads = `
services shop  # shop/db
services events shop/web  # release 1
releases shop  # current
-p shop releases  # current
ps shop  # shop.web.1
-p shop ps  # shop.web.1
describe shop/web  # Replicas:
describe service db  # Replicas:
describe task solo  # Submitter:
describe sweep  # Elements:
describe volume shop_data  # Claims:
logs shop/web db.1  # started
-p shop logs  # started
logs solo  # alone
attach db  # tick
cp db:/bin/sh copy
queue shop/report  # OUTCOME
queue sweep  # Progress:
queue history done  # FINISHED
queue wait done  # FINISHED
volumes snapshots shop_data  # SNAPSHOT
volumes snapshots ls shop_data  # SNAPSHOT
volumes transfers shop_data  # KIND
volumes export shop_data data.tar.gz --live  # exported
volumes export HOME shop_data again.tar.gz --live  # exported
variables -p shop  # COLOUR
`

// namesChanges are the changes of TestNamesAcrossTeams. The command that each prints must succeed, or print the text after "#".
const namesChanges = `
exec -T shop/db sh -c 'echo "it'\''s" $0' --team  # it's --team
exec -- solo true
cp copy db:/data/copy
port-forward db 0:80  # 127.0.0.1
kill -s CONT shop/web
kill web.1
restart shop/web
-p shop restart web -d
rollback shop --dry-run  # release
scale web=2 -d
scale web 1 -d
services retry shop -d
services rebalance web -d
stop web
start shop/web -d
queue run report -d
queue change --priority 3 sweep
queue release sweep.0
queue hold sweep.1
queue kill sweep
queue retry sweep.1  # sweep
run -d --network=none --after done upload://box true
stop solo
variables set -p shop --plain 'COLOUR=dark red'
variables import -p shop env
variables rm -p shop COLOUR
secret rm password
image rm tool
image registry rm registry.example.com
team webhooks test chat
team webhooks adopt chat
team webhooks rm chat
volumes protect shop_data --every 2h
volumes protect --reset shop_data
volumes snapshot shop_data
volumes snapshots verify shop_data
volumes snapshots scan shop_data
volumes restore shop_data --as copy --dry-run
volumes snapshots rm shop_data --all
volumes pin shop_data
volumes move shop_data OTHER --dry-run
volumes cancel shop_data  # no volume that has one
volumes return shop_data --yes  # no such old copy
down shop/web
down shop
volumes use HOME shop_data
volumes rm HOME shop_data
volumes undelete shop_data
down shop --volumes
volumes purge shop_data --yes
volumes rm scratch
`

// namesCluster is a secured cluster in which team alpha has one name of each kind.
type namesCluster struct {
	cluster
	dir string
	// ann is in team alpha, and bob in team beta. olga is an operator in no team, and ada an admin in team default.
	ann, bob, olga, ada native.User
	agents              *strings.Replacer // replaces HOME and OTHER
	chat                atomic.Value      // the last message to the webhook of team alpha
}

// TestNamesAcrossTeams runs each command that takes a name as an admin outside the name's team, and as a member of another team.
func TestNamesAcrossTeams(t *testing.T) {
	c := startNamesCluster(t)
	for line, want := range namesLines(namesReads) {
		c.checkHidden(t, line)
		out, err := c.shell(t, c.ada, "mezzo "+line, want)
		if err != nil || !strings.Contains(out, "showing that of team alpha") {
			t.Errorf("%s: want a fallback to team alpha; got %v\n%s", line, err, out)
		}
	}
	t.Run("current team", c.testCurrentTeam)
	t.Run("operator", c.testOperator)
	t.Run("alerts", c.testAlerts)
	t.Run("sites", c.testSites)
	for line, want := range namesLines(namesChanges) {
		c.checkHidden(t, line)
		commands := c.refused(t, c.ada, line)
		if len(commands) != 1 || !strings.Contains(commands[0], " --team alpha") {
			t.Errorf("%s: want one command for team alpha; got %q", line, commands)
		} else if out, err := c.shell(t, c.ada, commands[0], want); err != nil {
			t.Errorf("%s: %v\n%s", commands[0], err, out)
		}
	}
}

// namesLines yields the commands of a table, each with the text that it must print.
func namesLines(table string) func(yield func(line, want string) bool) {
	return func(yield func(line, want string) bool) {
		for line := range strings.Lines(strings.TrimSpace(table)) {
			if line, want, _ := strings.Cut(line, "  #"); !yield(strings.TrimSpace(line), strings.TrimSpace(want)) {
				return
			}
		}
	}
}

func startNamesCluster(t *testing.T) *namesCluster {
	c := &namesCluster{cluster: start(t, "--agents=2"), dir: t.TempDir(), agents: strings.NewReplacer()}
	const secret = "chosen-secret"
	add := func(name string, flags ...string) native.User {
		c.user(t).Typing(secret+"\n").Must(t, append([]string{"user", "add", name, "--secret-stdin"}, flags...)...)
		return c.login(t, name, secret)
	}
	c.user(t).Must(t, "team", "add", "alpha")
	c.user(t).Must(t, "team", "add", "beta")
	c.ann, c.bob = add("ann", "--team=alpha"), add("bob", "--team=beta")
	c.olga, c.ada = add("olga", "--no-team", "--access=operator"), add("ada", "--team=default", "--access=admin")
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var message struct{ Text string }
		if json.NewDecoder(r.Body).Decode(&message) == nil {
			c.chat.Store(message.Text)
		}
	}))
	t.Cleanup(receiver.Close)
	c.user(t).Must(t, "acl", "allow", "team:alpha", "reach_addresses", strings.Replace(receiver.URL, "http://127.0.0.1", "host", 1))
	writeFile(t, filepath.Join(c.dir, "shop.yaml"), whoMayProject)
	writeFile(t, filepath.Join(c.dir, "env"), "SIZE=3\n")
	image := strings.TrimPrefix(c.Image, "file://")
	c.must(t, c.ann, "mezzo image push "+image+" box && mezzo image push "+image+" box:2 && mezzo image push "+image+` tool
		mezzo variables set -p shop --plain COLOUR=blue
		mezzo up -f shop.yaml
		TAG=2 mezzo up -f shop.yaml
		echo x | mezzo secret put password
		echo x | mezzo image registry login registry.example.com --username=ann --password-stdin
		mezzo team webhooks add `+receiver.URL+`
		mezzo run -d --network=none --name=solo --kill-grace=0s upload://box sh -c 'echo alone; sleep 1000'
		mezzo run -d --network=none --name=sweep --hold --array=2 upload://box true
		mezzo run -d --network=none --name=done -v scratch:/scratch upload://box touch /scratch/file
		mezzo queue wait done`)
	testenv.Until(t, "solo has started", func() bool {
		out, _ := c.ann.Output(t, "logs", "solo")
		return strings.Contains(out, "alone")
	})
	home, other := agentsByVolume(t, c.ann, "shop_data")
	c.agents = strings.NewReplacer("HOME", home, "OTHER", other)
	return c
}

// shell runs a script as a user would paste it. If until is empty, the script must succeed. Otherwise it must print until, and is
// then killed.
func (c *namesCluster) shell(t *testing.T, u native.User, script, until string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	binary, err := filepath.Abs(native.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	out, start := &watcher{text: until, seen: func() {}}, ""
	if regexp.MustCompile(`^mezzo (attach|port-forward) `).MatchString(script) { // They never end.
		out.seen, start = cancel, "exec "
	}
	cmd := exec.CommandContext(ctx, "sh", "-ec", `mezzo() { `+start+`"$0" "$@"; }; `+c.agents.Replace(script), binary)
	cmd.Env = append(os.Environ(), "MEZZO_MASTER="+u.Master, "HOME="+u.Home, "XDG_CONFIG_HOME="+u.Home)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, out, out
	if err = cmd.Run(); until != "" && strings.Contains(out.String(), until) {
		return out.String(), nil
	} else if until != "" {
		return out.String(), fmt.Errorf("it has not printed %q", until)
	}
	return out.String(), err
}

func (c *namesCluster) must(t *testing.T, u native.User, script string) string {
	t.Helper()
	out, err := c.shell(t, u, script, "")
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// refused runs a command that must fail, and returns the commands that it prints.
func (c *namesCluster) refused(t *testing.T, u native.User, line string) (commands []string) {
	t.Helper()
	out, err := c.shell(t, u, "mezzo "+line, "")
	if err == nil {
		t.Errorf("%s has succeeded:\n%s", line, out)
	}
	for _, m := range regexp.MustCompile(`(?m)^  (mezzo .*)$`).FindAllStringSubmatch(out, -1) {
		commands = append(commands, m[1])
	}
	if len(commands) == 0 {
		t.Logf("%s: %s", line, out)
	}
	return commands
}

// checkHidden checks that a member of another team learns nothing of team alpha.
func (c *namesCluster) checkHidden(t *testing.T, line string) {
	t.Helper()
	if out, _ := c.shell(t, c.bob, "mezzo "+line, ""); strings.Contains(out, "alpha") {
		t.Errorf("%s: a member of team beta reads:\n%s", line, out)
	}
	if strings.HasPrefix(line, "variables ") { // Team beta may have a project with that name too.
		_, _ = c.shell(t, c.bob, "mezzo variables rm -p shop COLOUR || mezzo variables rm -p shop SIZE", "")
	}
}

func (c *namesCluster) want(t *testing.T, u native.User, line, want string) {
	t.Helper()
	if out, err := c.shell(t, u, "mezzo "+line, want); err != nil {
		t.Errorf("%s: want %q; got\n%s", line, want, out)
	}
}

// testCurrentTeam gives a second team a job with the name of one of team alpha.
func (c *namesCluster) testCurrentTeam(t *testing.T) {
	submit := "mezzo run -d --network=none --hold --name=twin upload://box true"
	c.must(t, c.bob, "mezzo image push "+strings.TrimPrefix(c.Image, "file://")+" box")
	ofAlpha, ofBeta := c.must(t, c.ann, submit+" 2>/dev/null"), c.must(t, c.bob, submit+" 2>/dev/null")
	ofAlpha, ofBeta = strings.TrimSpace(ofAlpha), strings.TrimSpace(ofBeta)
	if got := strings.Join(c.refused(t, c.ada, "describe twin"), ", "); got != "mezzo describe twin --team alpha, mezzo describe twin --team beta" {
		t.Errorf("two matches give the commands %q", got)
	}
	if out := c.must(t, c.ada, "MEZZO_TEAM=beta mezzo describe twin"); !strings.Contains(out, ofBeta) || strings.Contains(out, "alpha") {
		t.Errorf("the current team has not won:\n%s", out)
	}
	if got := strings.Join(c.refused(t, c.ada, "releases --team=beta shop"), ", "); got != "mezzo releases shop --team alpha" {
		t.Errorf("a read with --team gives the commands %q", got)
	}
	if got := strings.Join(c.refused(t, c.ada, "queue hold bob/twin sweep --team beta"), ", "); got != "mezzo queue hold ann/sweep --team alpha" {
		t.Errorf("names of two teams give the commands %q", got)
	}
	if out := c.must(t, c.olga, "mezzo queue --all"); !regexp.MustCompile(`(?s)alpha +` + ofAlpha + `.*beta +` + ofBeta + `.*alpha +shop/report`).MatchString(out) {
		t.Errorf("queue --all lacks a job:\n%s", out)
	}
	c.checkHidden(t, "queue --all")
	c.checkHidden(t, "describe "+ofAlpha)
	c.want(t, c.ada, "kill "+ofAlpha, "belongs to team alpha")
	c.want(t, c.ann, "queue "+ofAlpha, "KILLED")
	c.want(t, c.ada, "variables -p shop --team default -o json", `"variables": []`)
	c.want(t, c.ann, "services shop/db", "name only the project shop")
	c.want(t, c.ada, "releases shop/db", "name only the project shop")
	c.want(t, c.ada, "releases nowhere", "project nowhere is not up")
}

// testOperator checks what an operator in no team may do in team alpha.
func (c *namesCluster) testOperator(t *testing.T) {
	for _, line := range []string{"services shop", "releases shop", "describe shop/web", "describe volume shop_data", "queue sweep"} {
		c.want(t, c.olga, line, "showing that of team alpha")
	}
	for _, line := range []string{"restart shop/web", "services retry shop -d", "rollback shop", "exec db true"} {
		commands := c.refused(t, c.olga, line)
		c.must(t, c.olga, strings.Join(commands, "; "))
		if len(commands) != 1 {
			t.Errorf("%s gives the commands %q", line, commands)
		}
	}
	for _, line := range []string{"up -f shop.yaml", "scale web=2", "stop web", "down shop", "queue run report", "volumes snapshot shop_data"} {
		c.want(t, c.olga, line+" --team alpha", "may not")
	}
	c.must(t, c.ada, "mezzo acl deny olga manage_services alpha")
	c.want(t, c.olga, "restart shop/web --team alpha", "denied by")
	c.want(t, c.olga, "recover nowhere --yes", "no team has a volume")
	c.must(t, c.ann, "TAG=2 mezzo up -f shop.yaml")
}

// testAlerts pastes the commands of a webhook's message and of /views/attention, as an operator outside the team.
func (c *namesCluster) testAlerts(t *testing.T) {
	writeFile(t, filepath.Join(c.dir, "broken.yaml"),
		`{name: broken, jobs: {night: {image: "upload://box", command: ["false"], network_mode: none, `+
			`triggers: {schedule: ["0 0 29 2 *"]}}}}`)
	c.must(t, c.ann, "mezzo up -f broken.yaml; ! mezzo queue run night")
	const command = "`mezzo logs broken/night --team alpha`"
	testenv.Until(t, "the webhook names "+command, func() bool {
		text, _ := c.chat.Load().(string)
		return strings.Contains(text, command)
	})
	testenv.Until(t, "/views/attention names "+command, func() bool {
		return strings.Contains(root.must(t, c.master+"/views/attention", ""), command)
	})
	c.must(t, c.olga, strings.Trim(command, "`"))
}

// testSites looks for a host name of team alpha from other teams.
func (c *namesCluster) testSites(t *testing.T) {
	writeFile(t, filepath.Join(c.dir, "site.yaml"),
		`{name: www, services: {front: {image: "upload://box", command: ["true"], scale: 0, x-mezzo: {https: "www.localhost:80"}}}}`)
	c.must(t, c.ada, "mezzo acl allow team:alpha publish_hosts www.localhost")
	c.must(t, c.ann, "mezzo up -d -f site.yaml")
	c.want(t, c.ada, "sites", "--all lists those of other teams")
	c.want(t, c.bob, "sites", "no sites; give")
	c.want(t, c.ada, "sites certificate www.localhost --remove", "--remove --team alpha")
}
