package faults

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// eventually repeats a command until it succeeds.
func eventually(n *netns.Network, l netns.Shell, line string) {
	n.Until(line, func() bool {
		_, ok := l.Run(line)
		return ok
	})
}

// checkCurl checks the curl command of docs/operation/security.md on a follower, and what a browser gets at http://.
func checkCurl(ann netns.Shell, c *netns.Cluster) {
	follower := netns.Without(c.Masters, c.Leader())[0].Name + ":5050"
	ann.Succeeds("mezzo context ca >" + c.Dir + "/ann.crt")
	curl := "curl -sS --cacert " + c.Dir + "/ann.crt "
	withLogin := curl + "-u test:" + c.Secret + " "
	ann.Succeeds(withLogin+"https://"+follower+"/state", "--location-trusted")
	ann.Succeeds(withLogin+"--location-trusted https://"+follower+"/state", `"name":"web"`)
	ann.Succeeds(curl+"-i -H 'Accept: text/html' http://"+follower, "Location: https://"+follower+"/")
	ann.Succeeds(curl+"-H 'Accept: text/html' https://"+follower, "<html")
	ann.Succeeds(withLogin+"-H 'Mezzo-Key: none' https://"+follower+"/state", `"name":"web"`) // forwarded
}

// checkNewLogins checks that a follower knows a login as soon as the leader has confirmed it.
func checkNewLogins(ann netns.Shell, c *netns.Cluster) {
	follower := netns.Without(c.Masters, c.Leader())[0]
	curl := "curl -sS --fail-with-body --cacert " + c.Dir + "/ann.crt "
	for i := range 5 {
		name := fmt.Sprint("new", i)
		secret := strings.TrimSpace(c.Mezzo("user", "add", name))
		ann.Succeeds(curl + "-X POST -u " + name + ":" + secret + " https://" + follower.Name + ":5050/login")
	}
}

// TestLogin follows docs/operation/contexts.md: a user logs in once at one master, and keeps using the cluster while the authority is
// rotated and that master dies.
func TestLogin(t *testing.T) {
	testenv.NeedProgram(t, "curl")
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Agents: 1})
		ann := n.AddHost("laptop", 16).Shell()
		caFile := n.Dir + "/authority.crt"
		secret := "echo " + c.Secret + " | "

		// Before the login, each error names the fix.
		ann.Fails("mezzo ps", "`sudo mezzo local`", "`mezzo login --master=HOST`")
		ann.Fails("mezzo ps --master=m1:5050", "run `mezzo login --master=m1:5050`")
		ann.Fails("mezzo run --master=https://m1:5050 busybox true", "run `mezzo login --master=m1:5050`")
		ann.Fails("MEZZO_MASTER=m1:5050 mezzo run busybox true", "run `mezzo login --master=m1:5050`")
		if out := ann.Fails("mezzo ps --master=m1:1"); strings.Contains(out, "mezzo local") {
			t.Errorf("a remote master is down, and the advice is: %s", out)
		}

		// The fingerprint to confirm is the one that `mezzo admin authority` prints.
		_, fingerprint, _ := strings.Cut(ann.Fails(secret+"mezzo login --master=m1:5050 test", "--ca-cert"), "fingerprint\n")
		if out := c.Mezzo("admin", "authority"); !strings.Contains(out, strings.Fields(fingerprint)[0]) {
			t.Errorf("mezzo login shows %s, but mezzo admin authority shows:\n%s", fingerprint, out)
		}
		ann.Succeeds(secret+"mezzo login --master=m1:5050 --ca-cert="+caFile+" test", "logged in as test", "context is m1")
		n.Until("the context lists all masters", func() bool {
			out := ann.Succeeds("mezzo ps && mezzo context")
			return strings.Contains(out, "m1:5050,"+c.Masters[1].IP+":5050,"+c.Masters[2].IP+":5050")
		})
		ann.Succeeds("mezzo run -d --wait=1h --name=web --host-files -- sleep 1000")
		ann.Fails("mezzo run -d --name=web --host-files -- true", "has this name")
		ann.Succeeds("mezzo describe web", `command "sleep 1000"`)
		checkCurl(ann, c)
		checkNewLogins(ann, c)

		// Contexts can be renamed and switched, and a logout keeps the context.
		ann.Succeeds("mezzo context rename m1 prod && mezzo context use local")
		ann.Fails("mezzo ps", "`sudo mezzo local`")
		ann.Succeeds("mezzo ps --context=prod", "web-")
		ann.Succeeds("MEZZO_CONTEXT=prod mezzo ps", "web-")
		ann.Succeeds("MEZZO_MASTER=nowhere:1 mezzo ps --context=prod", "web-")
		ann.Fails("mezzo ps --context=test", "there is no context")
		ann.Succeeds("mezzo context use prod && mezzo logout && mezzo context", "logged out")
		ann.Fails("mezzo ps", "run `mezzo login`")
		ann.Succeeds(secret+"mezzo login test", "context is prod")

		// A second context has another login to the same cluster, which an admin then removes.
		bobSecret := strings.TrimSpace(c.Mezzo("user", "add", "bob"))
		ann.Succeeds("echo " + bobSecret + " | mezzo login --master=m2:5050 --context=bob bob")
		ann.Succeeds("mezzo ps && mezzo context use prod")
		c.Mezzo("user", "rm", "bob")
		ann.Fails("mezzo ps --context=bob", "no longer accepts your credentials for bob", "run `mezzo login --context=bob`")
		ann.Succeeds("mezzo context rm bob", "the current context is prod")

		// The laptop misses a whole rotation. It needs a new token, but no new certificate.
		old := c.Masters[0].Run("cat", c.Masters[0].WorkDir()+"/identity/authority.crt")
		c.Mezzo("admin", "authority", "rotate", "--notice=0s")
		n.Until("all masters have dropped the old authority", func() bool {
			for _, m := range c.Masters {
				if strings.Contains(m.Run("cat", m.WorkDir()+"/identity/authority.crt"), old) {
					return false
				}
			}
			return true
		})
		ann.Fails("mezzo ps", "run `mezzo login`")
		ann.Succeeds(secret+"mezzo login test", "context is prod")

		// The master that the user typed dies.
		c.Masters[0].PowerOff()
		eventually(n, ann, "mezzo ps | grep web-")
		for _, master := range []string{"m1:5050", "m3:5050", c.Masters[1].IP, "https://m3:5050/"} {
			ann.Succeeds("mezzo ps --master="+master, "web-")
		}
		ann.Succeeds("mezzo exec web echo inside", "inside")
		ann.Succeeds(secret+"mezzo login test", "context is prod")
		ann.Succeeds("mezzo context rm prod", "the current context is local")
		ann.Fails("mezzo ps --master=m3:5050", "run `mezzo login --master=m3:5050`")
	})
}
