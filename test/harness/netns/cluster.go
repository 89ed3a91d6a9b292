package netns

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"regexp"
	"slices"
	"strings"

	v1 "mezzo/api/mesos/v1"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/schedulertest"
)

// Principal is the administrator of each Cluster. It may also use the state variables below "test/".
const Principal = "test"

// Options describe a cluster. All timeouts of masters and agents are the defaults, unless flags change them.
type Options struct {
	Masters, Agents         int      // numbers of hosts; default: 3 each
	DiskMiB                 int      // the size of each host's disk; default: 4096
	MasterFlags, AgentFlags []string // further flags
	Resources               string   // of each agent; default: 8 CPUs, 8 GiB of memory and 1000 MiB of disk
	// Combined runs an agent beside each master, on the hosts h1, h2, …, and no other agents. Host.Daemon is then the
	// agent, and Host.Master the master.
	Combined bool
}

// Cluster is a closed cluster on a Network. Network.Client is logged in as Principal.
type Cluster struct {
	*Network
	Masters, Agents []*Host     // m1, m2, … and a1, a2, …; see also Options.Combined
	MasterList      string      // the addresses of all masters, as --master takes them
	Secret          string      // Principal's password, and its token for state variables
	TLS             *tls.Config // trusts the cluster's authority
	// MasterArgs and AgentArgs are the arguments of Host.Start with which a new machine joins.
	MasterArgs, AgentArgs []string
}

// StartCluster starts masters and agents as an operator would, and waits until all agents are active.
func StartCluster(n *Network, o Options) *Cluster {
	c := &Cluster{Network: n, Secret: rand.Text()}
	o.DiskMiB = cmp.Or(o.DiskMiB, 4096)
	logins := c.Write("logins", fmt.Sprintf(`{"credentials": [{"principal": %q, "secret": %q, "access": "admin"}]}`, Principal, c.Secret))
	c.startMasters(o, logins)

	authority := c.Masters[0].Run("cat", c.Masters[0].MasterDir()+"/identity/authority.crt")
	c.TLS = &tls.Config{RootCAs: x509.NewCertPool(), Time: n.Client.Now}
	c.TLS.RootCAs.AppendCertsFromPEM([]byte(authority))
	c.Leader()

	c.AgentArgs = append([]string{"agent", "--master=" + c.MasterList, c.joinFlag("agent"), "--isolation=none", "--containerd=private",
		"--resources=" + cmp.Or(o.Resources, "cpus:8;mem:8192;disk:1000")}, o.AgentFlags...)
	if o.Combined {
		c.Agents = slices.Clone(c.Masters)
	} else {
		for i := range cmp.Or(o.Agents, 3) {
			c.Agents = append(c.Agents, n.AddHost(fmt.Sprint("a", i+1), o.DiskMiB))
		}
	}
	for _, a := range c.Agents {
		a.Start(c.AgentArgs...)
	}
	n.Until("all agents are active", func() bool { return c.Active(c.Agents...) })
	n.Client.Sh(fmt.Sprintf("echo %s | '%s' login --master=%s --ca_cert=%s %s",
		c.Secret, c.Binary, c.MasterList, c.Write("authority.crt", authority), Principal))
	n.Logf("the cluster is up")
	return c
}

// startMasters starts the first master, which creates the authority, and lets the others join it.
func (c *Cluster) startMasters(o Options, logins string) {
	prefix, start := "m", (*Host).Start
	if o.Combined {
		prefix, start = "h", (*Host).StartMaster
	}
	var addresses []string
	for i := range cmp.Or(o.Masters, 3) {
		m := c.AddHost(fmt.Sprint(prefix, i+1), o.DiskMiB)
		c.Masters = append(c.Masters, m)
		addresses = append(addresses, m.IP+":5050")
	}
	c.MasterList = strings.Join(addresses, ",")
	stateAccess := c.Write("state_access", fmt.Sprintf("%s/ %x\n", Principal, sha256.Sum256([]byte(c.Secret))))
	args := append([]string{"master", "--masters=" + c.MasterList, "--credentials=" + logins, "--state_access=" + stateAccess},
		o.MasterFlags...)
	start(c.Masters[0], args...)
	c.MasterArgs = append(slices.Clone(args), c.joinFlag("master"))
	for _, m := range c.Masters[1:] {
		start(m, c.MasterArgs...)
	}
}

// Replace boots a new machine in the place of a lost one, in a cluster with Options.Combined, and starts its master and its agent.
func (c *Cluster) Replace(lost *Host, name string, diskMiB int) *Host {
	fresh := c.AddHost(name, diskMiB)
	c.Masters[slices.Index(c.Masters, lost)] = fresh
	c.Agents[slices.Index(c.Agents, lost)] = fresh
	swap := strings.NewReplacer(lost.IP+":5050", fresh.IP+":5050")
	c.MasterList = swap.Replace(c.MasterList)
	c.MasterArgs, c.AgentArgs = slices.Clone(c.MasterArgs), slices.Clone(c.AgentArgs) // the other hosts keep their flags
	for _, args := range [][]string{c.MasterArgs, c.AgentArgs} {
		for i := range args {
			args[i] = swap.Replace(args[i])
		}
	}
	fresh.StartMaster(c.MasterArgs...)
	fresh.Start(c.AgentArgs...)
	return fresh
}

var (
	wellReplica = regexp.MustCompile(`(?m) (leads|follows) .* -$`)
	threeVoters = regexp.MustCompile(`any 2 of \S+, \S+, \S+ form a quorum`)
)

// ThreeVoters reports whether the output of `mezzo admin replog status` shows three masters that are well, and vote.
func ThreeVoters(status string) bool {
	return len(wellReplica.FindAllString(status, -1)) == 3 && threeVoters.MatchString(status)
}

// joinFlag returns the --join flag for a new "master" or "agent".
func (c *Cluster) joinFlag(kind string) (flag string) {
	c.Until("the first master has a join token", func() bool {
		p := c.Masters[0].Spawn(c.Binary, "token", kind, "--work_dir="+c.Masters[0].MasterDir())
		p.Wait()
		flag = regexp.MustCompile(`--join=mezzo-\S+`).FindString(p.Output())
		return flag != ""
	})
	return flag
}

// Scheduler returns the client of a framework that logs in as Principal.
func (c *Cluster) Scheduler(cfg scheduler.Config) *scheduler.Client {
	cfg.TLS, cfg.Credential = c.TLS, &v1.Credential{Principal: new(Principal), Secret: &c.Secret}
	cfg.Framework.Principal = new(Principal)
	return schedulertest.New(c.t, c.MasterList, cfg)
}

// Mezzo runs `mezzo args…` on the client and returns its stdout. The command must succeed.
func (c *Cluster) Mezzo(args ...string) string {
	c.t.Helper()
	return c.Client.Run(c.command(args)...)
}

// SpawnMezzo starts `mezzo args…` on the client. Any goroutine may call it.
func (c *Cluster) SpawnMezzo(args ...string) *Process { return c.Client.Spawn(c.command(args)...) }

func (c *Cluster) command(args []string) []string {
	return append([]string{"env", "MEZZO_MASTER=" + c.MasterList, c.Binary}, args...)
}
