package services

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// shopFile is the Compose file of TestCommands. store counts its starts in ./data, and web fails if MOOD is bad.
const shopFile = `
x-common: &common
  image: ${IMAGE}
  entrypoint: [sh, -ec]
  stop_grace_period: 1s
  healthcheck: {test: test -e /tmp/up, start_period: 1m, start_interval: 200ms}
x-quick: &quick {monitor: 200ms, parallelism: 0}
services:
  store:
    <<: *common
    command: ['echo >>/data/starts; echo "start $$(wc -l </data/starts)"; touch /tmp/up; exec sleep 100000']
    volumes: ["${DATA:-./data}:/data"]
    deploy: {update_config: *quick}
  migrate:
    <<: *common
    command: [echo migrated]
    depends_on:
      store: {condition: service_healthy}
  web:
    <<: *common
    command: ['echo "mood $$MOOD"; test $$MOOD != bad; touch /tmp/up; exec httpd -f']
    environment: [MOOD, PASSWORD]
    ports: ["${PORT:-8080}:80"]
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy: {replicas: 2, update_config: *quick, rollback_config: *quick}
  report:
    <<: *common
    command: [echo reported; exit 3]
    x-mezzo: {schedule: "0 0 29 2 *"}
`

// terminal runs commands in the directory of a Compose file.
type terminal struct {
	*netns.Cluster
	t   *testing.T
	dir string
}

// start starts a command line, which may begin with variables.
func (u *terminal) start(line string) *netns.Process {
	return u.Client.Spawn("sh", "-c", fmt.Sprintf("cd %s; export MEZZO_MASTER=%s PATH=%[1]s:$PATH; %[3]s", u.dir, u.MasterList, line))
}

// expect runs a command line, and checks its exit code. Its output must match each pattern, or not match it
// if it begins with "!".
func (u *terminal) expect(line string, code int, patterns ...string) (stdout string) {
	u.t.Helper()
	p := u.start(line)
	got := p.Wait()
	u.t.Logf("$ %s\n%s", line, p.Output())
	if got != code {
		u.t.Fatalf("%s: got the exit code %d, want %d", line, got, code)
	}
	for _, pattern := range patterns {
		text, absent := strings.CutPrefix(pattern, "!")
		if regexp.MustCompile(text).MatchString(p.Output()) == absent {
			u.t.Errorf("%s: the output does not fit %q", line, pattern)
		}
	}
	return p.Stdout.String()
}

// TestCommands types the commands of docs/guides/services.md, as a user would.
func TestCommands(t *testing.T) {
	testenv.Story(t)
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		u := &terminal{Cluster: netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1}), t: t, dir: filepath.Join(n.Dir, "shop")}
		bin, _ := filepath.Abs(native.Binary(t))
		for _, err := range []error{
			os.Mkdir(u.dir, 0o755),
			os.Symlink(bin, filepath.Join(u.dir, "mezzo")),
			os.WriteFile(filepath.Join(u.dir, "compose.yaml"), []byte(shopFile), 0o644),
			os.WriteFile(filepath.Join(u.dir, ".env"), []byte("IMAGE="+busybox(t, n)+"\nMOOD=good\nPASSWORD=hunter2\n"), 0o644),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		u.expect("mezzo up --dry-run --verbose", 0, `\+ web +create`, `becomes the volume shop_dir.data`)
		u.expect("mezzo services", 0, "no services")
		u.expect("mezzo up", 0, `migrate: completed`, `shop/web +healthy +2/2 +1 .* a1:8080->80`, `shop/report +scheduled`, "!hunter2")
		u.expect("mezzo up", 0, "no changes")
		u.otherDirectories()
		u.look()
		u.change()
		u.secondAgent()
		u.remove()
	})
}

// otherDirectories uses a colleague's copy of the project, and another application in a directory of the same name.
func (u *terminal) otherDirectories() {
	u.expect("mkdir -p ../ann/shop ../other/shop; cp compose.yaml .env ../ann/shop", 0)
	u.expect("echo 'services: {web: {image: wiki}}' >../other/shop/compose.yaml", 0)
	from := "project shop comes from " + regexp.QuoteMeta(u.dir)
	u.expect("cd ../other/shop; mezzo up --yes", 1, from, "`name: NAME`", "add --same-project", "!Plan for")
	for _, command := range []string{
		"down --volumes --yes", "down", "down shop", "stop", "start", "restart web", "scale web=2", "rollback", "pull", "queue run report",
		"up -p shop",
	} {
		u.expect("cd ../other/shop; mezzo "+command, 1, from, "add --same-project")
	}
	u.expect("cd ../other/shop; mezzo -p shop start web && mezzo start web --same-project", 0)
	u.expect("cd ../other/shop; mezzo up --dry-run", 0, "Question: "+from, `~ web`)
	u.expect("cd ../ann/shop; mezzo up", 0, "!comes from")
}

func (u *terminal) look() {
	u.expect("mezzo describe web", 0, `Replicas: +2 of 2 ready`, `web\.\d +1 +READY +a1`, `1 \(current\)`, "PASSWORD", "!hunter2")
	u.expect("mezzo describe -o json web | tr -d ' \\n'", 0, `"versions"`, "!hunter2|aHVudGVyMg")
	u.expect("mezzo logs web", 0, `(?s)web\.\d \| mood good.*web\.\d \| mood good`)
	u.expect("mezzo logs", 0, `migrate\.\d \| migrated`, `store\.\d +\| start 1`)
	u.expect("mezzo logs store web.1 store", 0, `^store\.1 \| start 1\nweb\.1 +\| mood good\n$`)
	u.expect("mezzo logs web nosuch", 1, `"nosuch" is not a service`)
	u.expect("mezzo logs --since 1h store", 0, "^start 1\n$")
	u.expect("mezzo exec web.1 sh -c 'echo $PASSWORD'", 0, "^hunter2\n$")
	u.expect("mezzo exec web.7 true", 125, "mezzo describe shop/web")
	u.expect("mezzo volumes", 0, `a1 +shop_dir.data .* project shop .* store`)
	u.expect("mezzo queue run report", 1, "reported", "run 1 of shop/report failed")
	u.expect("mezzo queue", 0, `shop/migrate +completed +succeeded`, `shop/report +scheduled +failed .*-02-29T`, "!shop/web")
	u.expect("mezzo queue report", 0, `1 +failed`)
	u.expect("mezzo queue wait shop/report", 1, `1 +failed`)
	u.expect("mezzo queue hold report", 1, "shop/report is a job of a Compose file")
	u.expect("mezzo queue retry report", 1, "`mezzo queue run` runs it now")
	u.expect("mezzo queue history report", 1, "`mezzo queue shop/report` lists its runs")
	u.expect("mezzo queue web", 1, "shop/web is not a job")
	u.expect("mezzo queue run migrate", 0, "migrated")
	u.expect("mezzo queue shop", 0, `^JOB +STATE +LAST RUN`, `shop/report +scheduled +failed`)
	u.expect("mezzo queue report -o json", 0, `"runs": \[\s+\{`, `"outcome": "failed"`)
	u.expect("mezzo services events web", 0, "shop/web: .*succeeded", "!shop/store")
}

func (u *terminal) change() {
	follower := u.start("exec mezzo logs -f web")
	u.Until("the follower has started", func() bool { return strings.Contains(follower.Output(), "mood good") })
	u.expect("MOOD=better mezzo up", 0, `3 unchanged`, `~ web +update to release 2`, `env.MOOD: the secret has another`,
		"!better|PASSWORD")
	u.Until("the follower shows the new replicas", func() bool { return strings.Count(follower.Output(), "mood better") == 2 })
	u.expect("MOOD=bad mezzo up", 1, "release 3 failed, and was rolled back", `(?s)last output of web\.\d:\s+mood bad`, `web +healthy +2/2 +2`)
	u.expect("mezzo rollback web", 0, `web +healthy +2/2 +1`)
	u.expect("mezzo scale web=1 wbe=1", 1, `"wbe": no such service`, "!did you mean")
	var scaled struct {
		Plan struct {
			Changes []struct{ Differences []struct{ Old, New string } }
		}
	}
	out := u.expect("mezzo scale web=1 -o json", 0)
	if err := json.Unmarshal([]byte(out), &scaled); err != nil || fmt.Sprint(scaled) != "{{[{[{2 1}]}]}}" {
		u.t.Errorf("got %v, %v; want one change from 2 replicas to 1", scaled, err)
	}
	u.expect("mezzo restart store", 0, `store +healthy +1/1 +1 `)
	u.expect("mezzo describe store", 0, `1, restarted \(current\)`, "!(?i)version")
	u.expect("mezzo rollback store --release 9", 1, "can't be rolled back to release 9")
	u.expect("mezzo logs store", 0, "^start 2\n$")
	u.expect("DATA=./data/store mezzo up", 1, "store would start EMPTY")
	u.expect("PORT=5050 mezzo up", 1, "port 5050/tcp is reserved for the masters", "!Plan for")
	u.expect("PORT=31005 mezzo up --dry-run", 1, "agents offer to other tasks, 31000 to 32000")
	u.expect("mezzo down web", 1, "run `mezzo down shop/web`")
	u.expect("mezzo down shop/web", 0, "web: removed")
	if code := follower.Wait(); code != 0 {
		u.t.Errorf("logs -f ended with %d after its service was removed: %s", code, follower.Output())
	}
}

// edgeFile has a monitor on each agent, and a web server that logs the address of each client.
const edgeFile = `
name: edge
x-common: &common
  image: ${IMAGE}
  stop_grace_period: 1ms
  healthcheck: {test: wget -qO- http://127.0.0.1/passwd, interval: 1h, start_period: 1m, start_interval: 200ms}
  command: httpd -fv -h /etc
services:
  monitor:
    <<: *common
    volumes: ["/proc:/host/proc:ro", "/sys:/host/sys:ro"]
    ports: ["127.0.0.1:9100:80"]
    deploy: {mode: global, update_config: {monitor: 200ms}}
  site:
    <<: *common
    ports: ["8081:80"]
    deploy: {replicas: 2, update_config: {monitor: 200ms}}
  typo:
    <<: *common
    profiles: [typo]
    command: htpd
`

// secondAgent adds an agent to a project that runs, and looks at the project from outside.
func (u *terminal) secondAgent() {
	if err := os.WriteFile(filepath.Join(u.dir, "edge.yaml"), []byte(edgeFile), 0o644); err != nil {
		u.t.Fatal(err)
	}
	a2 := u.AddHost("a2", 256)
	u.expect("mezzo up -f edge.yaml", 0)
	a2.Start(u.AgentArgs...)
	u.Until("the new agent has a monitor", func() bool {
		return regexp.MustCompile(`edge/monitor +healthy +2/2`).MatchString(u.Mezzo("services", "edge"))
	})
	u.expect("mezzo services rebalance site", 0, "moves 1 replica")
	u.expect("mezzo describe site", 0, `site\.1 +1 +READY +a1`, `site\.2 +1 +READY +a2`, `!site\.2 +1 +READY +a1`)

	u.expect("curl -sf http://a2:8081/passwd", 0)
	u.expect("mezzo logs site.2", 0, regexp.QuoteMeta(u.Client.IP))
	u.expect("curl -s http://a2:9100/passwd", 7) // the connection is refused
	a2.Run("curl", "-sf", "http://127.0.0.1:9100/passwd")
	u.expect("mezzo exec monitor sh -c 'cat /host/proc/1/cmdline; ls /host/sys'", 0, "sleep.infinity", "kernel") // the host's first process

	u.expect("mezzo up -d -f edge.yaml --profile typo", 0)
	var problem string
	u.Until("the launch has failed", func() bool { problem = u.Mezzo("services", "edge"); return strings.Contains(problem, "PATH") })
	if !strings.Contains(problem, `failed: command "htpd" is not in`) {
		u.t.Errorf("the cause should follow at once, without a container's ID:\n%s", problem)
	}
	u.expect("mezzo up --dry-run --prune -f edge.yaml", 0, "no changes", "!Warning")
	u.expect("mezzo kill site", 1, "`mezzo stop edge/site` stops it")
	u.expect("mezzo kill site.1", 0, `edge\.site\.1\.\w+\s+KILLED`)
	u.expect("mezzo down -d edge", 0)
}

func (u *terminal) remove() {
	u.expect("mezzo volumes rm shop_dir.data", 1, "is used by store")
	u.expect("mezzo down", 0, "store: removed", "keep their data: shop_dir.data")
	u.expect("mezzo up migrate", 0, `store +healthy`, "migrate: completed", "!shop/(web|report)")
	follower := u.start("exec mezzo logs -f store migrate")
	u.Until("both services have output", func() bool {
		return strings.Contains(follower.Output(), "start 3") && strings.Contains(follower.Output(), "migrated")
	})
	u.expect("mezzo up web", 0, `web +healthy`, "!report")
	u.expect("mezzo logs store", 0, "^start 3\n$")
	u.expect("cp ../busybox.tar next.tar; IMAGE=file://$PWD/next.tar mezzo up store", 0, `store +healthy`)
	u.expect("mezzo describe pull:shop/store", 0, "FINISHED", "!FAILED")
	u.expect("mezzo down -v --remove-orphans", 0, "keep their data: shop_dir.data", "!deleted volume shop_dir")
	u.expect("mezzo volumes rm shop_dir.data --purge", 0)
	u.expect("mezzo volumes --all", 0, "!shop_dir")
	if code := follower.Wait(); code != 0 {
		u.t.Errorf("logs -f ended with %d after its services were removed: %s", code, follower.Output())
	}
}
