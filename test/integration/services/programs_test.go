package services

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// TestRealPrograms runs WordPress with MariaDB, RabbitMQ, and nginx with php-fpm from the Compose files in testdata/programs,
// on three machines that are each master and agent. Each program stores a further record before a crash, a restart, an
// update and a reboot of all machines. It must have all its records afterwards, as it would under Docker Compose.
func TestRealPrograms(t *testing.T) {
	testenv.Long(t)
	variables := "PASSWORD=opensesame\n"
	for _, app := range []apps.App{apps.MariaDB, apps.WordPress, apps.RabbitMQ, apps.Nginx, apps.PHP} {
		variables += strings.ToUpper(string(app)) + "=" + apps.Image(t, app) + "\n"
	}
	netns.Run(t, func(n *netns.Network) {
		p := programs{Cluster: netns.StartCluster(n, netns.Options{Combined: true}), t: t, dir: filepath.Join(n.Dir, "programs")}
		if err := os.CopyFS(p.dir, os.DirFS("testdata/programs")); err != nil {
			t.Fatal(err)
		}
		up := func(release string) {
			file := n.Write("variables", variables+"RELEASE="+release+"\n")
			p.inEachProject(func(project string) []string {
				return []string{"up", "--yes", "--env-file", file, "-f", filepath.Join(p.dir, project, "compose.yaml")}
			})
		}
		up("one")
		p.setUp()
		var records []string
		for _, event := range []struct {
			name   string
			happen func()
		}{
			{"crash", p.crash},
			{"restart", func() { p.inEachProject(func(project string) []string { return []string{"restart", project + "/"} }) }},
			{"update", func() { up("two") }},
			{"reboot", p.reboot},
		} {
			records = append(records, "before-"+event.name)
			p.store(records[len(records)-1])
			p.Logf("the %s begins", event.name)
			event.happen()
			p.expectRecords(event.name, records)
		}
		up("two") // It fails unless each service is ready.
		p.Logf("%s", p.Mezzo("services"))
	})
}

// programs is a cluster with the three projects of TestRealPrograms.
type programs struct {
	*netns.Cluster
	t   *testing.T
	dir string // has a directory for each project
}

// inEachProject runs a command of mezzo for all projects at once. Each must succeed.
func (p programs) inEachProject(args func(project string) []string) {
	var commands []*netns.Process
	for _, project := range []string{"blog", "queue", "site"} {
		commands = append(commands, p.SpawnMezzo(args(project)...))
	}
	for _, c := range commands {
		for deadline := time.Now().Add(15 * time.Minute); !c.Ended() && time.Now().Before(deadline); {
			<-time.After(100 * time.Millisecond) // unpacking all images can take longer than Process.Wait allows
		}
		if code := c.Wait(); code != 0 {
			p.t.Fatalf("exit code %d\n%s", code, c.Output())
		}
		p.Logf("%s", c.Output())
	}
}

// crash kills the main process of each of the five services.
func (p programs) crash() {
	for _, pattern := range []string{"^mariadbd", "^apache2", "^[^ ]*/beam.smp", "^nginx: ", "^php-fpm: "} {
		found := false
		for _, h := range p.Agents {
			for line := range strings.Lines(h.Processes(pattern)) {
				found = true
				h.Sh("kill -KILL " + strings.Fields(line)[0] + " || true") // it may have ended with its parent
			}
			if found {
				break // Its replacement may already run on the next machine.
			}
		}
		if !found {
			p.t.Fatalf("no process matches %s", pattern)
		}
	}
}

// reboot turns all machines off and on. It writes their caches first, because PHP does not sync its files.
func (p programs) reboot() {
	for _, h := range p.Agents {
		h.Sh("sync -f " + h.Disk)
	}
	for _, h := range p.Agents {
		h.PowerOff()
	}
	for _, h := range p.Agents {
		h.Boot()
		h.StartMaster()
		h.Start()
	}
}

// The published ports.
const (
	blogPort  = 8080
	sitePort  = 8081
	queuePort = 15672
)

// request returns the status and the body of an answer of the first machine, or the error. The login is RabbitMQ's.
func (p programs) request(method string, port int, path, body string) string {
	r, err := http.NewRequest(method, fmt.Sprintf("http://%s:%d%s", p.Agents[0].IP, port, path), strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	r.SetBasicAuth("guest", "guest")
	if strings.Contains(path, "install.php") {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	resp, err := (&http.Client{Transport: fresh.Transport, Timeout: testenv.Timeout}).Do(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return fmt.Sprintf("%d %s", resp.StatusCode, text)
}

// await repeats a request until its answer contains a text, and returns that answer.
func (p programs) await(want string, ask func() string) (answer string) {
	p.t.Helper()
	defer func() {
		if !strings.Contains(answer, want) {
			p.Logf("the last answer: %.2000s\n%s", answer, p.Mezzo("services"))
		}
	}()
	p.Until("an answer has "+want, func() bool {
		answer = ask()
		return strings.Contains(answer, want)
	})
	return answer
}

// wordpress calls a method of WordPress's XML-RPC API. argument is the XML of the value that follows the login.
func (p programs) wordpress(method, argument string) string {
	call := "<methodCall><methodName>" + method + "</methodName><params>"
	for _, value := range []string{"<int>1</int>", "<string>ann</string>", "<string>opensesame</string>", argument} {
		call += "<param><value>" + value + "</value></param>"
	}
	return p.request(http.MethodPost, blogPort, "/xmlrpc.php", call+"</params></methodCall>")
}

func member(name, kind, value string) string {
	return fmt.Sprintf("<member><name>%s</name><value><%s>%s</%[2]s></value></member>", name, kind, value)
}

// setUp installs WordPress, and creates a durable queue.
func (p programs) setUp() {
	p.await("language", func() string { return p.request(http.MethodGet, blogPort, "/wp-admin/install.php", "") })
	form := url.Values{
		"weblog_title": {"Blog"}, "user_name": {"ann"}, "admin_email": {"ann@example.org"},
		"admin_password": {"opensesame"}, "admin_password2": {"opensesame"},
	}
	p.Expect("the installation", p.request(http.MethodPost, blogPort, "/wp-admin/install.php?step=2", form.Encode()), "Success!")
	p.Expect("the new queue", p.request(http.MethodPut, queuePort, "/api/queues/%2F/orders", `{"durable": true}`), "^201")
	p.await("200 notes:", func() string { return p.request(http.MethodGet, sitePort, "/", "") })
}

// store gives each program a record: an upload with its row in the database, a persistent message, and a note.
func (p programs) store(record string) {
	file := member("name", "string", record+".txt") + member("type", "string", "text/plain") +
		member("bits", "base64", base64.StdEncoding.EncodeToString([]byte(record)))
	p.Expect("the upload", p.wordpress("wp.uploadFile", "<struct>"+file+"</struct>"), "uploads/.*"+record)
	message := fmt.Sprintf(`{"routing_key": "orders", "properties": {"delivery_mode": 2},
		"payload_encoding": "string", "payload": %q}`, record)
	p.Expect("the message", p.request(http.MethodPost, queuePort, "/api/exchanges/%2F/amq.default/publish", message), `"routed":true`)
	p.Expect("the note", p.request(http.MethodPost, sitePort, "/", record), record)
}

// expectRecords waits until each program answers, and checks that it has all records.
func (p programs) expectRecords(event string, records []string) {
	library := p.await("<methodResponse>", func() string { return p.wordpress("wp.getMediaLibrary", "<struct></struct>") })
	p.Expect("WordPress's database after the "+event, library, records...)
	for _, link := range uploadLink.FindAllStringSubmatch(library, -1) {
		p.Expect("an upload after the "+event, p.request(http.MethodGet, blogPort, link[1], ""), "^200 "+link[2]+"$")
	}
	p.Expect("the links after the "+event, library, uploadLink.String())

	p.await("rabbitmq_version", func() string { return p.request(http.MethodGet, queuePort, "/api/overview", "") })
	const peek = `{"count": 100, "ackmode": "ack_requeue_true", "encoding": "auto"}`
	p.Expect("the queue after the "+event, p.request(http.MethodPost, queuePort, "/api/queues/%2F/orders/get", peek), records...)

	notes := p.await("200 notes:", func() string { return p.request(http.MethodGet, sitePort, "/", "") })
	p.Expect("the notes after the "+event, notes, records...)
	p.Logf("all programs answer after the %s", event)
}

// uploadLink matches the path of an upload, and its record.
var uploadLink = regexp.MustCompile(`(/wp-content/uploads/[0-9/]*(before-\w+)\.txt)`)
