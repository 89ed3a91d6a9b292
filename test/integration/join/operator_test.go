package join

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

const (
	operatorGuide  = "../operator.md" // as seen from the folder of the guides
	ansibleVersion = "2.22.1"
)

// nightShop is ann's project. Its job hangs, and its web server crashes from the time CRASH_AT on.
const nightShop = `name: shop
services:
  db:
    image: busybox:1.36
    command: sleep 86400
    init: true
    restart: always
    volumes: ["data:/data"]
    deploy: {placement: {constraints: ["${DB_PLACE:-node.hostname != h1}"]}}
  web:
    image: busybox:1.36
    command: [sh, -ec, "cd /tmp; echo orders_total 7 >metrics; httpd -p 9100; while [ $$(date +%s) -lt $$CRASH_AT ]; do sleep 1; done; false"]
    environment: {CRASH_AT: "${CRASH_AT:-9999999999}"}
    init: true
    restart: always
    labels: {prometheus.io/port: 9100}
    deploy: {update_config: {monitor: 1s}}
  report:
    image: busybox:1.36
    command: sleep 86400
    init: true
    x-mezzo: {schedule: "@every 20s"}
volumes: {data: {}}
`

// operator follows the operator's guide. Ansible runs on the network's client, which reaches the machines with a stand-in for ssh.
type operator struct {
	*reader
	desk, mon machine
}

// TestOperator follows docs/guides/operator.md word by word, with the real Ansible, Prometheus and Alertmanager.
func TestOperator(t *testing.T) {
	testenv.Long(t)
	testenv.NeedProgram(t, "pebble", "curl", "openssl", "prometheus", "prometheus-alertmanager")
	ansible := installAnsible(t)
	netns.Run(t, func(n *netns.Network) {
		o := startOperator(t, n, ansible)
		for _, follow := range []func(){o.build, o.findDrift, o.deploy, o.endHungJob, o.rollBack, o.recoverMachine} {
			follow()
		}
		if len(o.unused) > 0 {
			t.Errorf("the test has not used the blocks %q", slices.Sorted(maps.Keys(o.unused)))
		}
	})
}

// installAnsible returns the directory of Ansible's Python packages, which it downloads once.
func installAnsible(t *testing.T) string {
	dir := filepath.Join(native.Cache(t), "ansible-"+ansibleVersion)
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	work, err := os.MkdirTemp(native.Cache(t), "ansible-")
	must(t, err)
	defer os.RemoveAll(work)
	pip := exec.Command("python3", "-m", "pip", "install", "--target="+work, "ansible-core=="+ansibleVersion)
	if out, err := pip.CombinedOutput(); err != nil {
		t.Fatalf("install Ansible: %v\n%s", err, out)
	}
	must(t, os.Rename(work, dir))
	return dir
}

// startOperator boots four machines with the package, but without a cluster.
func startOperator(t *testing.T, n *netns.Network, ansible string) *operator {
	w := &week{internet: startInternet(t, n), page: operatorGuide, unused: map[string]bool{}}
	o := &operator{reader: &reader{w, map[string]machine{}}}
	for name := range testenv.Blocks(t, guides+operatorGuide) {
		o.unused[operatorGuide+" "+name] = true
	}
	busybox, err := imagetest.Build(imagetest.Options{})
	must(t, err)
	o.push("busybox:1.36", busybox)
	for _, name := range []string{"h1", "h2", "h3", "mon"} {
		m := o.addMachine(name)
		o.hosts[name] = m
		n.Write("ssh/"+name, strings.Split(m.Path(""), "/")[2])
		n.Write("ssh/"+name+".env", fmt.Sprintf("export HOME=%s/home/%s; %s", n.Dir, name, m.env))
	}
	o.h1, o.mon = o.hosts["h1"], o.hosts["mon"]
	o.cluster = []machine{o.h1, o.hosts["h2"], o.hosts["h3"]}
	for _, m := range o.cluster {
		m.run("echo 'resources=cpus:4;mem:8192' >>/etc/mezzo/agent.conf")
	}
	shipped, err := filepath.Abs("../../../packaging/monitoring")
	must(t, err)
	o.mon.run(fmt.Sprintf(`cd %s; mkdir -p share/mezzo; cp -r '%s' share/mezzo
		mount -t overlay -o lowerdir=$PWD/share:/usr/share share /usr/share`, o.mon.Disk, shipped))
	o.desk = machine{n.Client, t, fmt.Sprintf("export SSH_HOSTS=%[1]s/ssh PATH=%[1]s/bin:%[2]s/bin:$PATH PYTHONPATH=%[2]s LC_ALL=C.UTF-8 "+
		"ANSIBLE_REMOTE_USER=root ANSIBLE_PIPELINING=1 ANSIBLE_SSH_TRANSFER_METHOD=piped ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3; ",
		n.Dir, ansible)}.in("infra")
	return o
}

// build runs the playbook twice. The second run must change no file, restart nothing, post nothing and end no login.
func (o *operator) build() {
	o.hosts[""] = o.desk
	o.save(o.desk, "infra", "cluster/cluster.yaml", "site.yml")
	o.do(o.desk, "secrets")
	o.do(o.desk, "monitoring")
	o.play("first")
	o.awaitCluster()
	o.ann = o.logIn("ann")
	state := func() string {
		return o.h1.state() + o.hosts["h2"].state() + o.h1.run("mezzo export; mezzo audit --limit 0") + o.chat.String()
	}
	before := state()
	if out := o.play("second"); strings.Count(out, " changed=0 ") != 4 {
		o.t.Errorf("the second run has changed something:\n%s", out)
	}
	if after := state(); after != before {
		o.t.Errorf("the second run has changed\n%s\nto\n%s", before, after)
	}
	o.ann.says("mezzo whoami", 0, "shop")
}

// logIn returns a new computer, on which an account of the file is logged in.
func (o *operator) logIn(name string) machine {
	m := o.addMachine(name)
	secret := o.desk.run("ansible-vault view --vault-password-file ~/.vault cluster/secrets/" + name + " | cat")
	m.run(fmt.Sprintf("echo '%s' >ca.crt; echo %s | mezzo login --master=h1,h2,h3 --ca-cert=ca.crt %s",
		o.h1.run("mezzo context ca"), strings.TrimSpace(secret), name))
	return m
}

func (o *operator) findDrift() {
	check := parseSession(o.block("drift"))[0].command
	o.h1.says(check, 0, "no changes")
	o.h1.run("mezzo roles quota set shop --limit='cpus:12;mem:8192'; mezzo acl allow ann use_host files")
	o.playWithCode("drift", 2)
	o.desk.says(parseSession(o.block("first"))[0].command, 0, " changed=1 ")
	o.h1.says(check, 0, "no changes")
}

// deploy starts ann's project with its database on h3, and waits until Prometheus has the metric of its web server.
func (o *operator) deploy() {
	o.n.Write("home/ann/compose.yaml", nightShop)
	o.ann.says("DB_PLACE='node.hostname == h3' mezzo up", 0, "")
	o.ann.says("mezzo up", 0, "")
	o.ann.run("mezzo exec db sh -c 'echo order 7 >/data/orders' </dev/null; mezzo volumes snapshot shop_data")
	const query = "curl -fsS localhost:9090/api/v1/query --data-urlencode query="
	o.await(o.mon, query+`'orders_total{team="shop",service="web"}'`, map[string]int{`"7"`: 1})
	o.await(o.mon, query+"'min(up)'", map[string]int{`"1"`: 1})
	o.hosts[""] = o.logIn("olga")
}

// receive waits until the chat has the message of a block.
func (o *operator) receive(block string) {
	defer func() { o.n.Logf("the chat has:\n%s", o.chat.String()) }()
	message := parseSession(o.block(block))[0]
	o.n.Until("the chat has the message "+block, func() bool { return message.missing(o.chat.String()) == "" })
}

func (o *operator) endHungJob() {
	runs := func() string { return o.ann.run("mezzo ps -q shop/report") }
	o.await(o.ann, "mezzo services", map[string]int{`shop/report +overdue`: 1})
	hung := runs()
	o.receive("overdue")
	o.play("hung")
	o.n.Until("the next run starts", func() bool { return !slices.Contains([]string{"", hung}, runs()) })
}

// rollBack lets a release succeed whose web server crashes later.
func (o *operator) rollBack() {
	o.ann.says("CRASH_AT=$(($(date +%s) + 40)) mezzo up", 0, "")
	o.await(o.ann, "mezzo services", map[string]int{`shop/web +down`: 1})
	o.receive("down")
	o.play("look")
	o.playWithCode("refused", 1)
	o.play("rollback")
	o.await(o.ann, "mezzo services", map[string]int{`shop/web +healthy`: 1})
}

func (o *operator) recoverMachine() {
	o.hosts["h3"].PowerOff()
	o.receive("dead")
	o.play("recover")
	o.await(o.ann, "mezzo exec db cat /data/orders </dev/null", map[string]int{"order 7": 1})
	o.hosts[""].says("mezzo audit --user olga", 0, "recover")
}
