package e2e

// Goal: the machines of a closed cluster stay together while certificates are rotated, renewed and expire, and
// a stolen one is locked out. Method: a master and an agent as units of systemd, without any flag about
// security. The test moves the node's clock by months. One task runs through all of it.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"mezzo/internal/pause"
)

// closedCluster is a master and an agent on the node. Root of the node operates it.
type closedCluster struct {
	*suite
	t     *testing.T
	moved int // days by which the node's clock is ahead
}

func TestClosedCluster(t *testing.T) {
	c := &closedCluster{suite: setup(t).beside(t, "closed"), t: t}
	t.Cleanup(c.remove)
	c.unit("master", "--port=5060")
	c.prints("--join=", "mezzo token --work_dir=master")
	first := c.joinFlag()
	c.startAgent(first)

	t.Log("root of an image is not root of the host, even with a secret on a kernel that can't map it")
	c.prints("ACTIVE", "mezzo agents")
	c.do("echo hunter2 | mezzo secret put db")
	c.do("mezzo run -d --name=steady --cpus=0.1 --mem=32 --secret=db:/db --image=" + plainImage + " -- sleep 1000d")
	if got := c.do(`mezzo exec steady -- sh -c "cat /db; awk '{print (\$2 > 0)}' /proc/self/uid_map"`); got != "hunter2\n1" {
		t.Errorf("the task's secret, and whether it has its own users: %q", got)
	}

	t.Log("a join token that was rotated lets no machine in")
	c.do("mezzo token rotate agent")
	c.prints("not valid any more", "mezzo agent --master=$MEZZO_MASTER --port=5062 --work_dir=other "+first)

	t.Log("the authority is rotated")
	c.replacesCertificate(func() { c.do("mezzo authority rotate --notice=0s") })
	c.prints("roots: 1", "echo roots: $(grep -c BEGIN agent/identity/authority.crt)")

	t.Log("certificates renew themselves after 60 days")
	c.replacesCertificate(func() { c.moveClock(70) })

	t.Log("an agent that was off until its certificate expired needs a token, and keeps its task")
	c.do("systemctl stop mezzo-closed-agent")
	c.moveClock(100)
	c.startAgent("")
	c.prints("--join=TOKEN", "grep 'certificate expired on' "+c.work+".log")
	c.do("systemctl stop mezzo-closed-agent")
	c.replacesCertificate(func() { c.startAgent(c.joinFlag()) })
	c.do("mezzo run --cpus=0.1 --mem=32 --image=" + plainImage + " -- true")
	c.do("mezzo kill steady")

	t.Log("the certificate of a stolen agent is worthless once it is revoked")
	if err := c.callAsThief(); err != nil {
		t.Fatalf("before it is revoked: %v", err)
	}
	c.do("mezzo authority revoke stolen")
	if c.callAsThief() == nil {
		t.Error("the master still accepts it")
	}
	c.prints("active: 0", "all=$(mezzo agents) && echo active: $(echo $all | grep -cw ACTIVE)")
}

// script returns a script that runs in the cluster's directory and finds mezzo and its master.
func (c *closedCluster) script(commands string) string {
	return fmt.Sprintf("mkdir -p %s; cd %[1]s; export PATH=%s:$PATH MEZZO_MASTER=%s; %s", c.work, dir, c.master, commands)
}

// do runs commands that must succeed, and returns their output.
func (c *closedCluster) do(commands string) string {
	c.t.Helper()
	return c.sh(c.t, c.script(commands))
}

// prints repeats commands until their output contains want.
func (c *closedCluster) prints(want, commands string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), c.Slow(time.Minute))
	defer cancel()
	var got string
	if pause.Until(ctx, time.Second, func() bool { got = c.do("(" + commands + ") 2>&1 || true"); return strings.Contains(got, want) }) != nil {
		c.t.Fatalf("%s prints %q, want %q", commands, got, want)
	}
}

// unit starts the master or the agent.
func (c *closedCluster) unit(kind, flags string) {
	c.do(fmt.Sprintf("systemd-run --quiet --collect -p Delegate=yes -p StandardError=append:%[1]s.log --unit=mezzo-closed-%[2]s "+
		"%[3]s/mezzo %[2]s --ip=%[4]s --work_dir=%[1]s/%[2]s %[5]s", c.work, kind, dir, c.node.Address, flags))
}

func (c *closedCluster) startAgent(join string) {
	c.unit("agent", "--master="+c.master+" --port=5061 --hostname=stolen --containerd=private "+join)
}

// joinFlag returns the flag with the current join token for agents.
func (c *closedCluster) joinFlag() string {
	return c.do("mezzo token --work_dir=master | grep -o -- '--join=.*'")
}

// replacesCertificate checks that the agent gets a new certificate after cause, and still serves its task.
func (c *closedCluster) replacesCertificate(cause func()) {
	c.t.Helper()
	c.do("cp agent/identity/node.crt before.crt")
	cause()
	c.prints("differ", "cmp agent/identity/node.crt before.crt")
	c.prints("hunter2", "mezzo exec steady cat /db")
}

func (c *closedCluster) moveClock(days int) {
	c.do(fmt.Sprintf("date -s '%+d days'", days))
	c.moved += days
}

// callAsThief calls the master from this machine, with the agent's certificate.
func (c *closedCluster) callAsThief() error {
	files := []byte(c.do("cat agent/identity/node.crt agent/identity/node.key"))
	pair, err := tls.X509KeyPair(files, files)
	if err != nil {
		c.t.Fatal(err)
	}
	secure := &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true}
	thief := http.Client{Transport: &http.Transport{DialContext: c.node.Dial, TLSClientConfig: secure, DisableKeepAlives: true}}
	resp, err := thief.Post("https://"+c.master+"/trust", "application/json", strings.NewReader("{}"))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

// remove ends the cluster, and sets the clock right.
func (c *closedCluster) remove() {
	ctx, cancel := context.WithTimeout(context.Background(), c.Slow(time.Minute))
	defer cancel()
	if _, err := c.node.Output(ctx, "sh", "-c", fmt.Sprintf("systemctl stop mezzo-closed-agent mezzo-closed-master; "+
		"for p in %s; do kill $p; done; rm -rf %s; date -s '%+d days'", c.containerd(), c.work, -c.moved)); err != nil {
		c.t.Errorf("clean up: %v", err)
	}
}
