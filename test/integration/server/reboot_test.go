package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"mezzo/images/imagetest/apps"
	"mezzo/test/e2e/cluster"
)

// TestRebootWithoutAgent checks that nothing but a shutdown stops a task, and that a shutdown does so even if the agent is down.
func TestRebootWithoutAgent(t *testing.T) {
	s := setUp(t)
	s.up(t, "notes", `services:
  db:
    image: `+busybox+`
    command: sh -c 'exec >>/data/notes; trap "echo TERM" TERM; trap "sleep 15; echo INT; exit" INT; echo up; sleep 9999 & wait'
    stop_signal: SIGINT
    stop_grace_period: 3m
    volumes: [data:/data]
    deploy: {placement: {constraints: [node.hostname == `+s.n1.Name+`]}}
volumes:
  data:
`)
	const notes = "$(find /var/lib/mezzo/agent -xdev -name notes -type f -exec cat {} + | xargs)"
	s.await(t, s.n1, `test "`+notes+`" = up`)
	s.Sh(t, s.n1, `systemctl daemon-reload; systemctl restart mezzo-agent
		if systemctl restart mezzo-shutdown || systemctl stop mezzo-shutdown; then exit 1; fi
		systemctl stop mezzo-agent; test "`+notes+`" = up`)
	s.Reboot(t, s.n1)
	s.checkLastShutdown(t, s.n1)
	s.await(t, s.n1, `echo `+notes+`; test "`+notes+`" = "up INT up"`)
}

// checkLastShutdown checks that systemd had to force nothing at a machine's last shutdown.
func (s *site) checkLastShutdown(t *testing.T, n *cluster.Node) {
	t.Helper()
	log := s.Sh(t, n, "journalctl -q -b -1 -o cat _PID=1 | sed -n '/^Stopping mezzo-shutdown/,$p' | grep -iE 'mezzo|fail|timed out|killing'")
	log = strings.ReplaceAll(log, "Mount disappeared even though umount process failed", "") // LVM's blkdeactivate was quicker
	if bad := regexp.MustCompile(`(?im)^.*(failed unmounting|mezzo.*(failed|timed out|killing)).*$`).FindString(log); bad != "" {
		t.Errorf("the last shutdown of %s has logged: %s", n.Name, bad)
	}
	if !strings.Contains(log, "Unmounted var-lib-mezzo.mount") {
		t.Errorf("the last shutdown of %s has not unmounted /var/lib/mezzo", n.Name)
	}
}

// rebootShop is an application of real servers, each with its image's stop signal. The checks are rare, because emulation is slow.
const rebootShop = `services:
  web:
    image: file:///srv/nginx.tar
    ports: ["8091:80"]
    stop_grace_period: 1m
    healthcheck: {test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/80"], interval: 5m, timeout: 1m, start_period: 10m, start_interval: 5s}
    deploy: {replicas: %d}
  db:
    image: file:///srv/postgres.tar
    entrypoint:
      - bash
      - -c
      - |
        initdb() { command initdb --no-sync "$$@" && sync --file-system "$$PGDATA"; }
        export -f initdb
        exec entrypoint postgres
    environment: {POSTGRES_PASSWORD: opensesame}
    ports: ["5432:5432"]
    stop_grace_period: 3m
    volumes: [data:` + apps.PostgresData + `]
volumes:
  data:
`

// importTime limits the first start of an image. Three emulated machines on two cores need seven minutes for nginx.
const importTime = 6 * time.Minute

// TestRebootInTurn reboots one machine after the other under an application. PostgreSQL must shut down cleanly and keep each
// committed row. The other machines must answer each request for the replicas of nginx; that part needs three machines.
func TestRebootInTurn(t *testing.T) {
	s := setUp(t)
	for _, app := range []apps.App{apps.Nginx, apps.Postgres} {
		url := s.serve(t, strings.TrimPrefix(apps.Image(t, app), "file://"))
		s.Everywhere(t, fmt.Sprintf("f=/srv/%s.tar; test -e $f || { curl -fsS -o $f.part %s; mv $f.part $f; }", app, url))
	}
	// The machines import one image at a time, because three emulated ones may share two cores.
	compose := fmt.Sprintf(rebootShop, len(s.Nodes))
	onlyWeb, _, _ := strings.Cut(compose, "  db:\n")
	s.up(t, "shop", onlyWeb)
	s.UntilWithin(t, importTime, "nginx runs everywhere", func() error {
		_, err := s.Output(t.Context(), s.n1, "mezzo services | tee /dev/stderr | grep -q 'shop/web .*healthy'")
		return err
	})
	s.Write(t, s.n1, "/root/shop/compose.yaml", "name: shop\n"+compose)
	s.Sh(t, s.n1, "mezzo up -d -f /root/shop/compose.yaml")
	db := &writer{site: s}
	s.UntilWithin(t, importTime, "PostgreSQL commits its first row", db.commit)
	s.awaitShop(t)
	ctx, stopWriting := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stopWriting()
	writing.Go(func() { db.commitSteadily(ctx) })

	for _, n := range s.Nodes {
		others := slices.DeleteFunc(slices.Clone(s.Nodes), func(other *cluster.Node) bool { return other == n })
		stopAsking := s.askSteadily(t, others)
		s.Reboot(t, n)
		s.awaitAgents(t)
		s.awaitShop(t)
		db.awaitCommit(t)
		stopAsking()
		s.checkLastShutdown(t, n)
	}
	stopWriting()
	writing.Wait()
	db.audit(t)
	s.Sh(t, s.n1, "mezzo ps --all")
	if log := s.Sh(t, s.n1, "mezzo logs --previous shop/db"); !strings.Contains(log, "database system is shut down") {
		t.Error("PostgreSQL has not logged a clean shutdown")
	}
	if log := s.Sh(t, s.n1, "mezzo logs shop/db"); !strings.Contains(log, "database system was shut down at") {
		t.Error("PostgreSQL has not found a clean shutdown at its next start")
	}
}

// awaitShop waits until all masters take part, both services are healthy, and the port of each machine answers.
func (s *site) awaitShop(t *testing.T) {
	t.Helper()
	s.await(t, s.n1, fmt.Sprintf(`test $(mezzo services | tee /dev/stderr | grep -c 'shop.* healthy') = 2
		test $(mezzo admin replog status | tee /dev/stderr | grep -cwE 'leads|follows') = %d`, len(s.Nodes)))
	for _, n := range s.Nodes {
		s.Until(t, "the port of "+n.Name+" answers", func() error { return s.ask(n) })
	}
}

// ask requests nginx's page through a machine's published port, on a new connection.
func (s *site) ask(n *cluster.Node) error {
	client := http.Client{Transport: &http.Transport{DialContext: s.Dial, DisableKeepAlives: true}, Timeout: s.ScaleTimeout(5 * time.Second)}
	response, err := client.Get("http://" + net.JoinHostPort(n.Address, "8091")) //nolint:noctx // the client has a timeout
	if err != nil {
		return err
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err == nil && !strings.Contains(string(page), "Welcome to nginx") {
		err = fmt.Errorf("%s: %.100q", response.Status, page)
	}
	return err
}

// askSteadily asks each machine twice a second until stop is called. Each lost request fails the test.
func (s *site) askSteadily(t *testing.T, nodes []*cluster.Node) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() {
			sent := 0
			for due := time.Tick(500 * time.Millisecond); ctx.Err() == nil; <-due {
				sent++
				all.Go(func() {
					began := time.Now()
					if err := s.ask(n); err != nil {
						t.Errorf("%s has lost the request of %s: %v", n.Name, began.Format(time.TimeOnly), err)
					}
				})
			}
			t.Logf("%s got %d requests", n.Name, sent)
		})
	}
	stop = func() {
		cancel()
		all.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// writer commits numbered rows to PostgreSQL, through the published port of any machine.
type writer struct {
	*site

	mu        sync.Mutex     // guards the fields below
	conn      *pgconn.PgConn // nil after an error
	attempts  int
	committed []string // the numbers of the attempts that have succeeded
}

// run executes SQL, and returns the first column of its last result. The caller holds w.mu.
func (w *writer) run(sql string) (column []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), w.ScaleTimeout(5*time.Second))
	defer cancel()
	if w.conn == nil {
		cfg, err := pgconn.ParseConfig("postgres://postgres:opensesame@" + w.Nodes[w.attempts%len(w.Nodes)].Address + "/postgres?sslmode=disable")
		if err != nil {
			return nil, err
		}
		cfg.DialFunc = w.Dial
		if w.conn, err = pgconn.ConnectConfig(ctx, cfg); err != nil {
			return nil, err
		}
	}
	results, err := w.conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		_ = w.conn.Conn().Close()
		w.conn = nil
		return nil, err
	}
	for _, row := range results[len(results)-1].Rows {
		column = append(column, string(row[0]))
	}
	return column, nil
}

func (w *writer) commit() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.attempts++
	row := strconv.Itoa(w.attempts)
	_, err := w.run("create table if not exists rows (id int); insert into rows values (" + row + ")")
	if err == nil {
		w.committed = append(w.committed, row)
	}
	return err
}

func (w *writer) awaitCommit(t *testing.T) {
	t.Helper()
	w.Until(t, "PostgreSQL commits a row", w.commit)
}

func (w *writer) commitSteadily(ctx context.Context) {
	for due := time.Tick(time.Second); ctx.Err() == nil; <-due {
		_ = w.commit() // it fails while the database's machine is down
	}
}

// audit checks that the database has each committed row.
func (w *writer) audit(t *testing.T) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	var stored []string
	w.Until(t, "PostgreSQL lists its rows", func() (err error) {
		stored, err = w.run("select id from rows")
		return err
	})
	lost := slices.DeleteFunc(slices.Clone(w.committed), func(row string) bool { return slices.Contains(stored, row) })
	t.Logf("%d of %d attempts have committed a row", len(w.committed), w.attempts)
	if len(lost) > 0 {
		t.Errorf("these committed rows are lost: %v", lost)
	}
}
