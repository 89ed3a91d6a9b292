package join

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

const (
	guides      = "../../../docs/guides/first-week/"
	domain      = "shop.example.com"
	nextRelease = "v99.0.0"
)

// TestGuidesNameTheirBlocks checks that each code block of the guides has a name. A guide's test fails unless it uses all names.
func TestGuidesNameTheirBlocks(t *testing.T) {
	pages, err := filepath.Glob(guides + "[0-9]*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found no guides: %v", err)
	}
	for _, page := range append(pages, guides+"../sweep.md", guides+operatorGuide) {
		text, err := os.ReadFile(page)
		must(t, err)
		all := regexp.MustCompile("\n\n(?:```(?s:.*?)```| {4})").FindAll(text, -1)
		if named := testenv.Blocks(t, page); len(named) != len(all) {
			t.Errorf("%s has %d code blocks, but only %d names: put <!-- test: NAME --> above each", page, len(all), len(named))
		}
	}
}

// week is a team that follows the guides.
type week struct {
	*internet
	h1, ann, runner machine         // the first master; a colleague's computer; that of the pipeline
	cluster         []machine       // the machines that run now
	page            string          // the guide of the day
	unused          map[string]bool // the blocks that the test has not used yet, as "page block"

	token, password string // the variables of the pipeline
	greeting        string // of the deployed web.pl
	visits          int    // the number that the last visitor got; the database must have that many rows
	certificate     string // the serial number of the site's first certificate
	ordered         int32  // the number of orders until then
}

// TestFirstWeek follows docs/guides/first-week word by word, on one cluster.
func TestFirstWeek(t *testing.T) {
	testenv.Long(t)
	testenv.NeedProgram(t, "pebble", "curl", "script")
	apps.Image(t, apps.Postgres)
	netns.Run(t, func(n *netns.Network) {
		next := filepath.Join(n.Dir, "next")
		build := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w -X main.version="+nextRelease, "-o", next, "mezzo/cmd/mezzo")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("build the next release: %v\n%s", err, out)
		}
		w := &week{internet: startInternet(t, n), unused: map[string]bool{}, greeting: "Hello"}
		w.push("postgres:17", apps.Open(t, apps.Postgres))
		days := []func(){w.setUp, w.deploy, w.addColleague, w.addPipeline, w.goPublic, w.replace, func() { w.upgrade(next) }}
		pages, err := filepath.Glob(guides + "[0-9]*.md")
		if err != nil || len(pages) != len(days) {
			t.Fatalf("got the guides %q, want %d: %v", pages, len(days), err)
		}
		for i, day := range days {
			w.page = filepath.Base(pages[i])
			n.Logf("GUIDE %s", w.page)
			for name := range testenv.Blocks(t, pages[i]) {
				w.unused[w.page+" "+name] = true
			}
			day()
		}
		if len(w.unused) > 0 {
			t.Errorf("the test has not used the blocks %q", slices.Sorted(maps.Keys(w.unused)))
		}
	})
}

// block returns a block of today's guide, or of another one if name is "page block".
func (w *week) block(name string) string {
	w.t.Helper()
	if !strings.Contains(name, " ") {
		name = w.page + " " + name
	}
	delete(w.unused, name)
	page, name, _ := strings.Cut(name, " ")
	return testenv.Example(w.t, guides+page, name)
}

// do runs a block, which must succeed and match the patterns. It returns its stdout, followed by its stderr.
func (w *week) do(m machine, name string, patterns ...string) string {
	w.t.Helper()
	out := m.says(w.block(name), 0, "")
	w.n.Expect("the output of "+name, out, patterns...)
	return w.shows(name, out)
}

// shows checks the output of a block against the block NAME.out of today's guide, if there is one. It returns the output.
func (w *week) shows(name, out string) string {
	w.t.Helper()
	if _, ok := testenv.Blocks(w.t, guides+w.page)[name+".out"]; ok {
		if line := parseSession(w.block(name + ".out"))[0].missing(out); line != "" {
			w.t.Errorf("%s shows a line that the block %s has not printed:\n%s", w.page, name, line)
		}
	}
	return out
}

// answer runs a block in a terminal, into which the user types some lines. The block must succeed.
func (w *week) answer(m machine, name string, lines ...string) string {
	w.t.Helper()
	script := fmt.Sprintf("printf '%%s\\n' %s | script -qec '%s' /dev/null", strings.Join(lines, " "), w.block(name))
	return w.shows(name, m.says(script, 0, ""))
}

// await repeats a script until it succeeds, and each pattern matches its output the given number of times.
func (w *week) await(m machine, script string, counts map[string]int) (out string) {
	w.t.Helper()
	defer func() { w.n.Logf("%s$ %s\n%s", m, script, out) }()
	w.n.Until(fmt.Sprint(script, " prints ", counts), func() bool {
		p := m.Spawn("sh", "-ec", m.env+script)
		ok := p.Wait() == 0
		out = p.Output()
		for pattern, count := range counts {
			ok = ok && len(regexp.MustCompile(pattern).FindAllString(out, -1)) == count
		}
		return ok
	})
	return out
}

// in returns a shell of the machine in a directory below the user's home.
func (m machine) in(dir string) machine {
	m.env += fmt.Sprintf("mkdir -p ~/%s; cd ~/%[1]s; ", dir)
	return m
}

// save writes the blocks with these names to files.
func (w *week) save(m machine, dir string, names ...string) {
	for _, name := range names {
		must(w.t, os.Chmod(w.n.Write(filepath.Join("home", m.Name, dir, name), w.block(name)), 0o644))
	}
}

// addMachine returns a new machine, with the package's file in the user's home.
func (w *week) addMachine(name string) machine {
	m := newMachine(w.t, w.n, name).in(".")
	w.connect(m)
	m.run("ln -s '" + native.Binary(w.t) + "' mezzo_1_amd64.deb")
	return m
}

func (w *week) setUp() {
	for _, name := range []string{"h1", "h2", "h3"} {
		m := w.addMachine(name)
		w.block("quotas") // not run, because many kernels of test machines have no quotas; test/e2e.TestGuideSetsUpQuotas runs it
		w.do(m, "install")
		w.cluster = append(w.cluster, m)
	}
	w.h1 = w.cluster[0]
	joinLine(w.t, w.block("join")) // the example has the shape of the real line
	join := func(block string) {
		line := joinLine(w.t, w.do(w.h1, block))
		for _, m := range w.cluster[1:] {
			m.says("sudo "+line, 0, "")
		}
	}
	join("init")
	w.shows("agents", w.await(w.h1, w.block("agents"), map[string]int{`\bACTIVE`: 3}))
	join("token")
	w.shows("masters", w.await(w.h1, w.block("masters"), map[string]int{" leads ": 1, " follows ": 2}))
	w.do(w.h1, "key")
	// These machines enforce no limits, which the doctor must find.
	w.h1.says(strings.TrimSpace(w.block("doctor"))+" || true", 0, "isolation")
}

// visit repeats a block until the page answers. The count must go on from that of the last visit.
func (w *week) visit(m machine, block string) {
	w.t.Helper()
	out := w.await(m, w.block(block), map[string]int{"visitor": 1})
	w.visits++
	if want := fmt.Sprintf("%s, visitor %d\n", w.greeting, w.visits); out != want {
		w.t.Fatalf("the page is %q, want %q", out, want)
	}
}

const (
	plainVisit  = "2-application.md visit"
	secureVisit = "5-https.md visit"
)

func (w *week) deploy() {
	shop := w.h1.in("shop")
	w.save(w.h1, "shop", "compose.yaml", "web.pl")
	w.do(shop, "up")
	w.visit(shop, "visit")
	w.visit(shop, "visit")
	w.do(shop, "look", `shop/db +healthy +1/1`, `shop/web +healthy +2/2`, "ready to accept connections")
	w.do(shop, "snapshot", `shop_data +protected`)
	w.do(shop, "mistake", "DROP TABLE")
	w.do(shop, "restore")
	w.visit(shop, "visit")
}

// processes returns the IDs of the processes on all machines whose command lines match a pattern.
func (w *week) processes(pattern string) (all string) {
	w.t.Helper()
	for _, m := range w.cluster {
		all += m.Processes(pattern)
	}
	if all == "" {
		w.t.Fatalf("no process matches %s", pattern)
	}
	return all
}

func (w *week) addColleague() {
	out := w.do(w.h1, "add")
	w.ann = w.addMachine("laptop")
	fingerprint := regexp.MustCompile(`([0-9A-F]{2}:){8}\S+`).FindString(w.answer(w.ann, "login", "yes", strings.Fields(out)[0]))
	if fingerprint == "" || !strings.Contains(out, fingerprint) {
		w.t.Errorf("ann is shown the fingerprint %q, which her admin has not seen", fingerprint)
	}
	shop := w.ann.in("shop")
	w.password = shop.run("cp -r ../../h1/shop/. .; . ./.env; rm .env; printf %s $DB_PASSWORD")
	shop.says("mezzo up", 1, "DB_PASSWORD") // the cluster does not hold it yet
	w.do(w.h1.in("shop"), "variables", "stored DB_PASSWORD")
	w.do(shop, "plan", "no changes")
	shop.run("echo DB_PASSWORD=development >.env")
	database := w.processes("^postgres$")
	shop.run("sed -i s/Hello/Welcome/ web.pl")
	w.greeting = "Welcome"
	w.do(shop, "up", `shop/web: .*release 2.* by ann`)
	w.visit(shop, plainVisit)
	if now := w.processes("^postgres$"); now != database {
		w.t.Errorf("the database was %q before the update of web, and is %q", database, now)
	}
}

// job runs a block of the pipeline in a new home, with a copy of ann's files and without her .env. change is a script that
// runs before the block.
func (w *week) job(change, block string, code int, want string) string {
	w.t.Helper()
	const page = "4-pipeline.md "
	m := w.runner
	m.env += fmt.Sprintf("export HOME=$(mktemp -d -p ~) DEPLOY_TOKEN=%s; cp ../laptop/shop/* ~; cd; ", w.token)
	out := m.says(change+"\n"+w.block(page+"login")+w.block(page+block), code, want)
	if strings.Contains(out, w.password) || strings.Contains(out, w.token) {
		w.t.Errorf("the job's output has a secret:\n%s", out)
	}
	return out
}

func (w *week) addPipeline() {
	shop := w.ann.in("shop")
	w.token = strings.Fields(w.do(w.h1.in("shop"), "add"))[0]
	shop.run("cp ../../h1/shop/authority.crt .")
	w.runner = w.addMachine("runner")
	w.job("", "plan", 0, "no changes")
	const other = "sed -i 's/DB_PASSWORD:?/OTHER/' compose.yaml; " // so that only --strict can refuse
	w.job(other, "plan", 1, "${OTHER}")
	w.job(other+"export OTHER=", "deploy", 1, "${OTHER}")
	w.job(other+"export OTHER=wrong", "deploy", 1, "--strict changes no secret")
	w.job("sed -i 's/^  data:$/  data: {x-mezzo: {snapshots: 2h}}/' compose.yaml", "plan", 2, "snapshots of shop_data")
	w.job("echo 'die \"a bug\";' >web.pl", "deploy", 1, "a bug")
	w.visit(shop, plainVisit)

	shop.run("sed -i s/Welcome/Hi/ web.pl")
	w.shows("plan", w.job("", "plan", 2, "~ web"))
	w.visit(shop, plainVisit)
	w.job("", "deploy", 0, "")
	w.greeting = "Hi"
	w.visit(shop, plainVisit)
	w.job("", "plan", 0, "no changes")
}

// publish sets the A records of the site.
func (w *week) publish() {
	var ips []string
	for _, m := range w.cluster {
		ips = append(ips, m.IP)
	}
	w.records.Store(domain, ips)
}

// serial returns the serial number of the certificate that a machine serves.
func (w *week) serial(m machine) string {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(w.trusted))
	conn, err := tls.Dial("tcp", m.IP+":443", &tls.Config{RootCAs: roots, ServerName: domain})
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

// siteIsWhole checks that the site has all its rows and its first certificate, on each machine, and has ordered no other.
func (w *week) siteIsWhole() {
	w.t.Helper()
	w.visit(w.ann, secureVisit)
	if got := w.orders.Load(); got != w.ordered {
		w.t.Fatalf("the cluster has made %d orders, want still %d", got, w.ordered)
	}
	for _, m := range w.cluster {
		w.n.Until(m.Name+" serves the first certificate", func() bool { return w.serial(m) == w.certificate })
	}
}

func (w *week) goPublic() {
	w.publish()
	w.do(w.h1, "allow")
	shop := w.ann.in("shop")
	shop.run(fmt.Sprintf("sed -i -e /ports:/d -e 's/x-mezzo: {disposable.*/%s/' compose.yaml", strings.TrimSpace(w.block("line"))))
	w.do(shop, "up")
	w.visits++
	w.do(shop, "visit", fmt.Sprintf("visitor %d$", w.visits)) // at the first try
	w.certificate, w.ordered = w.serial(w.h1), w.orders.Load()
	if w.ordered == 0 {
		w.t.Fatal("the site has a certificate, but the test has counted no order")
	}
	w.n.Logf("the certificate %s took %d orders", w.certificate, w.ordered)
	w.job("", "deploy", 0, "no changes")
	w.await(w.ann, "! "+w.block(plainVisit), nil)
	w.siteIsWhole()
}

// gather moves the database to a machine, so that its replacement affects the site.
func (w *week) gather(m machine) {
	if m.Processes("^postgres$") == "" {
		w.h1.says("mezzo volumes move shop_data "+m.Name, 0, "")
		w.n.Until(m.Name+" runs the database", func() bool { return m.Processes("^postgres$") != "" })
	}
	w.siteIsWhole()
}

// joinMaster adds a new machine.
func (w *week) joinMaster(name string) {
	m := w.addMachine(name)
	w.do(m, "1-cluster.md install")
	m.says("sudo "+joinLine(w.t, w.do(w.h1, "token")), 0, "")
	w.cluster = append(w.cluster, m)
	w.publish()
}

// unpublish takes the second machine out of the A records and out of w.cluster.
func (w *week) unpublish() {
	w.cluster = slices.Delete(w.cluster, 1, 2)
	w.publish()
}

func (w *week) replace() {
	check := func() {
		w.await(w.h1, w.block("check"), map[string]int{" leads ": 1, " follows ": 2, "_data +protected": 1})
	}
	h2, h3 := w.cluster[1], w.cluster[2]
	w.gather(h2)
	w.joinMaster("h4")
	w.unpublish()
	w.do(w.h1, "drain")
	w.siteIsWhole()
	h2.PowerOff()
	w.answer(w.h1, "remove", "yes")
	check()

	w.gather(h3)
	w.h1.run("mezzo volumes snapshot shop_data") // as the schedule does within an hour
	saved := w.visits
	check()
	w.visit(w.ann, secureVisit)
	h3.PowerOff()
	w.unpublish()
	w.answer(w.h1, "recover", "yes")
	w.visits = saved // the last visit came after the snapshot
	w.siteIsWhole()
	w.answer(w.h1, "remove-dead", "yes")
	w.joinMaster("h5")
	check()
	w.siteIsWhole()
	w.ann.in("shop").says("mezzo up --dry-run --exit-code", 0, "no changes")
	w.job("", "plan", 0, "no changes")
}

func (w *week) upgrade(next string) {
	const tasks = "^(postgres$|perl /web.pl)"
	before := w.processes(tasks)
	w.do(w.h1, "backup")
	check := func(upgraded int) string {
		return w.await(w.h1, w.block("check"),
			map[string]int{" leads ": 1, " follows ": 2, `\bACTIVE`: 3, ` (leads|follows) .*` + nextRelease[1:]: upgraded})
	}
	leader := regexp.MustCompile(`(\S+):5050 +leads`).FindStringSubmatch(check(0))[1]
	order := slices.Clone(w.cluster)
	at := slices.IndexFunc(order, func(m machine) bool { return m.IP == leader })
	order[at], order[len(order)-1] = order[len(order)-1], order[at]
	for i, m := range order {
		m.run("rm mezzo_1_amd64.deb; ln -s " + strconv.Quote(next) + " mezzo_2_amd64.deb")
		w.do(m, "install")
		w.visits++
		w.do(w.ann, secureVisit, fmt.Sprintf("visitor %d$", w.visits)) // at the first try
		check(i + 1)
	}
	w.job("", "deploy", 0, "no changes")
	w.siteIsWhole()
	if now := w.processes(tasks); now != before {
		w.t.Errorf("the tasks were\n%sbefore the upgrade, and are\n%s", before, now)
	}
}
