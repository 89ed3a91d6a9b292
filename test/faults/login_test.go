package faults

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/native"
	"mezzo/test/netns"
)

// laptop runs mezzo commands on a host that is neither a master nor an agent.
type laptop struct {
	t    *testing.T
	host *netns.Host
}

// run runs a shell command line in which "mezzo" is the program under test.
func (l laptop) run(line string) (output string, ok bool) {
	p := l.host.Spawn("sh", "-c", `mezzo() { "$0" "$@"; }; `+line, native.Binary(l.t))
	code := p.Wait()
	return p.Output(), code == 0
}

func (l laptop) expect(wantOK bool, line string, want ...string) string {
	l.t.Helper()
	out, ok := l.run(line)
	if ok != wantOK {
		l.t.Fatalf("%s: succeeded: %v, want %v\n%s", line, ok, wantOK, out)
	}
	for _, text := range want {
		if !strings.Contains(out, text) {
			l.t.Errorf("%s: the output lacks %q:\n%s", line, text, out)
		}
	}
	return out
}

func (l laptop) succeeds(line string, want ...string) string {
	l.t.Helper()
	return l.expect(true, line, want...)
}

func (l laptop) fails(line string, want ...string) string {
	l.t.Helper()
	return l.expect(false, line, want...)
}

// eventually repeats a command until it succeeds.
func (l laptop) eventually(n *netns.Network, line string) {
	n.Until(line, func() bool {
		_, ok := l.run(line)
		return ok
	})
}

// checkCurl checks the curl command of docs/security.md on a follower, and what a browser gets at http://.
func checkCurl(ann laptop, c *netns.Cluster) {
	follower := netns.Without(c.Masters, c.Leader())[0].Name + ":5050"
	ann.succeeds("mezzo context ca >" + c.Dir + "/ann.crt")
	curl := "curl -sS --cacert " + c.Dir + "/ann.crt "
	withLogin := curl + "-u test:" + c.Secret + " "
	ann.succeeds(withLogin+"https://"+follower+"/state", "--location-trusted")
	ann.succeeds(withLogin+"--location-trusted https://"+follower+"/state", `"name":"web"`)
	ann.succeeds(curl+"-i -H 'Accept: text/html' http://"+follower, "Location: https://"+follower+"/")
	ann.succeeds(curl+"-H 'Accept: text/html' https://"+follower, "<html")
	ann.succeeds(withLogin+"-H 'Mezzo-Key: none' https://"+follower+"/state", `"name":"web"`) // forwarded
}

// checkNewLogins checks that a follower knows a login as soon as the leader has confirmed it.
func checkNewLogins(ann laptop, c *netns.Cluster) {
	follower := netns.Without(c.Masters, c.Leader())[0]
	curl := "curl -sS --fail-with-body --cacert " + c.Dir + "/ann.crt "
	for i := range 5 {
		name := fmt.Sprint("new", i)
		secret := strings.TrimSpace(c.Mezzo("user", "add", name))
		ann.succeeds(curl + "-X POST -u " + name + ":" + secret + " https://" + follower.Name + ":5050/login")
	}
}

// TestLogin follows docs/contexts.md: a user logs in once at one master, and keeps using the cluster while the authority is
// rotated and that master dies.
func TestLogin(t *testing.T) {
	testenv.NeedProgram(t, "curl")
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Agents: 1})
		ann := laptop{t, n.AddHost("laptop", 16)}
		caFile := n.Dir + "/authority.crt"
		secret := "echo " + c.Secret + " | "

		// Before the login, each error names the fix.
		ann.fails("mezzo ps", "`mezzo local`", "`mezzo login --master=HOST`")
		ann.fails("mezzo ps --master=m1:5050", "run `mezzo login --master=m1:5050`")
		ann.fails("mezzo run --master=https://m1:5050 busybox true", "run `mezzo login --master=m1:5050`")
		ann.fails("MEZZO_MASTER=m1:5050 mezzo run busybox true", "run `mezzo login --master=m1:5050`")
		if out := ann.fails("mezzo ps --master=m1:1"); strings.Contains(out, "mezzo local") {
			t.Errorf("a remote master is down, and the advice is: %s", out)
		}

		// The fingerprint to confirm is the one that `mezzo authority` prints.
		_, fingerprint, _ := strings.Cut(ann.fails(secret+"mezzo login --master=m1:5050 test", "--ca-cert"), "fingerprint\n")
		if out := c.Mezzo("authority"); !strings.Contains(out, strings.Fields(fingerprint)[0]) {
			t.Errorf("mezzo login shows %s, but mezzo authority shows:\n%s", fingerprint, out)
		}
		ann.succeeds(secret+"mezzo login --master=m1:5050 --ca-cert="+caFile+" test", "logged in as test", "context is m1")
		n.Until("the context lists all masters", func() bool {
			out := ann.succeeds("mezzo ps && mezzo context")
			return strings.Contains(out, "m1:5050,"+c.Masters[1].IP+":5050,"+c.Masters[2].IP+":5050")
		})
		ann.succeeds("mezzo run -d --wait=1h --name=web --host-files -- sleep 1000")
		ann.fails("mezzo run -d --name=web --host-files -- true", "has this name")
		ann.succeeds("mezzo describe web", `command "sleep 1000"`)
		checkCurl(ann, c)
		checkNewLogins(ann, c)

		// Contexts can be renamed and switched, and a logout keeps the context.
		ann.succeeds("mezzo context rename m1 prod && mezzo context use local")
		ann.fails("mezzo ps", "`mezzo local`")
		ann.succeeds("mezzo ps --context=prod", "web-")
		ann.succeeds("MEZZO_CONTEXT=prod mezzo ps", "web-")
		ann.succeeds("MEZZO_MASTER=nowhere:1 mezzo ps --context=prod", "web-")
		ann.fails("mezzo ps --context=test", "there is no context")
		ann.succeeds("mezzo context use prod && mezzo logout && mezzo context", "logged out")
		ann.fails("mezzo ps", "run `mezzo login`")
		ann.succeeds(secret+"mezzo login test", "context is prod")

		// A second context has another login to the same cluster, which an admin then removes.
		bobSecret := strings.TrimSpace(c.Mezzo("user", "add", "bob"))
		ann.succeeds("echo " + bobSecret + " | mezzo login --master=m2:5050 --context=bob bob")
		ann.succeeds("mezzo ps && mezzo context use prod")
		c.Mezzo("user", "rm", "bob")
		ann.fails("mezzo ps --context=bob", "no longer accepts your login as bob", "run `mezzo login --context=bob`")
		ann.succeeds("mezzo context rm bob", "the current context is prod")

		// The laptop misses a whole rotation. It needs a new token, but no new certificate.
		old := c.Masters[0].Run("cat", c.Masters[0].WorkDir()+"/identity/authority.crt")
		c.Mezzo("authority", "rotate", "--notice=0s")
		n.Until("all masters have dropped the old authority", func() bool {
			for _, m := range c.Masters {
				if strings.Contains(m.Run("cat", m.WorkDir()+"/identity/authority.crt"), old) {
					return false
				}
			}
			return true
		})
		ann.fails("mezzo ps", "run `mezzo login`")
		ann.succeeds(secret+"mezzo login test", "context is prod")

		// The master that the user typed dies.
		c.Masters[0].PowerOff()
		ann.eventually(n, "mezzo ps | grep web-")
		for _, master := range []string{"m1:5050", "m3:5050", c.Masters[1].IP, "https://m3:5050/"} {
			ann.succeeds("mezzo ps --master="+master, "web-")
		}
		ann.succeeds("mezzo exec web echo inside", "inside")
		ann.succeeds(secret+"mezzo login test", "context is prod")
		ann.succeeds("mezzo context rm prod", "the current context is local")
		ann.fails("mezzo ps --master=m3:5050", "run `mezzo login --master=m3:5050`")
	})
}
