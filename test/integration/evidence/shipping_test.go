package evidence

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// numbers writes 3,000 lines of 1 KB in three parts. Each waits for a file, and fills a log file of 1 MB.
const numbers = `
name: shop
services:
  api:
    image: %s
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 200ms}}
    logging: {driver: none}
    entrypoint:
      - sh
      - -c
      - |
        for p in 0 1 2; do
          until [ -e /$$p ]; do sleep 0.1; done
          for i in $$(seq $$((p*1000+1)) $$((p*1000+1000))); do printf 'line %%d %%01100d\n' $$i 0; done
        done
        sleep 999
`

// forgery tries to end its message, and to overflow it.
const forgery = `head='<14>1 2026-01-31T08:00:00Z h mezzo - - [mezzo@32473 team="ann" service="api"] forged'
echo "$head"; printf 'a\r%s\0%s\n' "$head" "$head"; for i in $(seq 400); do printf '%s\t\t' "$head"; done; echo
printf 'the end' >&2`

// TestShipping runs the collector of docs/recipes/logs.md through rotations, a late collector and a restart of the agent.
func TestShipping(t *testing.T) {
	const page = "../../../docs/recipes/logs.md"
	rsyslog := native.Rsyslog(t)
	config, setting := testenv.Example(t, page, "/etc/rsyslog.d/mezzo.conf"), testenv.Example(t, page, "/etc/mezzo/agent.conf.d/50-logs.conf")
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		flag := "--" + strings.TrimSpace(setting)
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1, AgentFlags: []string{flag, "--max_log_size=1MB"}})
		agent, server, image := c.Agents[0], c.Masters[0], n.Busybox()
		var received testenv.Output
		listener := server.Listen(":514")
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				_, _ = io.Copy(&received, conn) // until the collector ends
				conn.Close()
			}
		}()
		await := func(text string) {
			c.Until("the server has "+text, func() bool { return strings.Contains(received.String(), text) })
		}
		ann, bob := c.AddTeam(c.Client, "ann"), c.AddTeam(c.Client, "bob")
		c.Mezzo("acl", "allow", "ann", "use_host", "archives")
		c.Mezzo("acl", "allow", "bob", "use_host", "archives")
		ann.Succeeds("mezzo up -f " + c.Write("compose.yaml", fmt.Sprintf(numbers, image)))
		ann.Succeeds("mezzo exec api touch /0 </dev/null")
		c.Until("the log is rotated", func() bool { return agent.Find(agent.WorkDir()+"/slaves", "-name stdout.1") != "" })
		victim := strings.TrimSpace(agent.Find(agent.WorkDir()+"/slaves", "-name stdout.1"))
		for name, script := range map[string]string{"forger": forgery, "thief": "ln -sf " + victim + " $MESOS_SANDBOX/stdout"} {
			bob.SpawnMezzo("run", "-q", "--name="+name, image, "sh", "-c", script).Wait()
		}

		// Debian's rsyslog.conf sets the work directory, and includes the recipe's file.
		config = `global(workDirectory="` + agent.Disk + `")` + "\n" + strings.Replace(config, "logs.example.com", server.Name, 1)
		collector := agent.Spawn(append(rsyslog, "-n", "-i", "NONE", "-f", c.Write("rsyslog.conf", config))...)
		defer func() { t.Log(collector.Output()) }()
		await("line 1000 ")
		await("] the end")
		await("files can't be read")
		ann.Succeeds("mezzo exec api touch /1 </dev/null")
		await("line 2000 ")
		agent.Kill()
		agent.Start()
		c.Until("the task goes on", func() bool {
			_, ok := ann.Run("mezzo exec api touch /2 </dev/null")
			return ok
		})
		await("line 3000 ")

		message := regexp.MustCompile(`^<1[14]>1 \S+ a1 mezzo - - \[mezzo@32473 team="(\w+)" ([^\]]*)\] (.*)\n`)
		seen, text := map[string]bool{}, received.String()
		for line := range strings.Lines(text[:strings.LastIndexByte(text, '\n')+1]) {
			m := message.FindStringSubmatch(line)
			if m == nil {
				t.Fatalf("a message without labels: %.300q", line)
			}
			isNumber := strings.HasPrefix(m[3], "line ")
			if isNumber != (m[1] == "ann") || isNumber != strings.HasPrefix(m[2], `project="shop" service="api" replica="1" `) {
				t.Fatalf("a message with wrong labels: %.400q", line)
			}
			if isNumber {
				seen[strings.Fields(m[3])[1]] = true
			}
		}
		if len(seen) != 3000 {
			t.Errorf("%d of 3000 lines have arrived", len(seen))
		}
		c.Expect("the socket's mode", agent.Sh("stat -c %a /run/mezzo-logs.sock"), `^600$`)
	})
}
