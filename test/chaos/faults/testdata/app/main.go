// The application of TestApplication, and its users inside the cluster. Each sends what it sees to the UDP address REPORTS.
//
//	app web REPORTS VERSION   answers with its version and its name
//	app client REPORTS        asks web by name, commits rows to db, and waits for answers of both that never come
//	app job REPORTS           reports its start
//	app rows                  prints all rows
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// patience is how long a user waits for a page or a new connection.
const patience = 2 * time.Second

// dialer sends no keep-alive probes. Those of libpq would begin after two hours, and JDBC sends none.
var dialer = net.Dialer{Timeout: patience, KeepAlive: -1}

var reports net.Conn

// report sends an event of the test.
func report(kind string, began time.Time, detail string, err error) {
	if err != nil {
		detail = err.Error()
	}
	event, _ := json.Marshal(map[string]any{"Kind": kind, "Began": began, "Ended": time.Now(), "Detail": detail, "Failed": err != nil})
	_, _ = reports.Write(event)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	if os.Args[1] == "rows" {
		for _, row := range must(must(connect()).Exec(context.Background(), "select id from rows").ReadAll())[0].Rows {
			fmt.Printf("%s\n", row[0])
		}
		return
	}
	reports = must(net.Dial("udp", os.Args[2]))
	stopped, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	switch os.Args[1] {
	case "job":
		report("job", time.Now(), os.Getenv("MESOS_TASK_ID"), nil)
		return
	case "web":
		go serve(os.Args[3])
	case "client":
		go commitRows()
		go waitForDatabase()
		go every(250*time.Millisecond, askByName)
		go every(250*time.Millisecond, waitForReplica)
	}
	<-stopped.Done()
}

// every starts f at each interval, whatever becomes of the earlier calls.
func every(interval time.Duration, f func()) {
	for range time.Tick(interval) {
		go f()
	}
}

func serve(version string) {
	name := version + "/" + rand.Text()[:6]
	report("serves", time.Now(), name, nil)
	go every(time.Second, func() { report("serves", time.Now(), name, nil) })
	log.Fatal(http.ListenAndServe(":80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Replica", name)
		if r.URL.Path == "/never" {
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		}
	})))
}

// request asks web on a new connection, and returns the replica that has answered. The caller closes the connection.
func request(path string) (c net.Conn, replica string, err error) {
	deadline := time.Now().Add(patience)
	if c, err = dialer.Dial("tcp4", "web:80"); err != nil {
		return nil, "", err
	}
	_ = c.SetDeadline(deadline)
	fmt.Fprintf(c, "GET %s HTTP/1.0\r\n\r\n", path)
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		c.Close()
		return nil, "", err
	}
	return c, response.Header.Get("Replica"), c.SetDeadline(time.Time{})
}

func askByName() {
	began := time.Now()
	c, replica, err := request("/")
	if err == nil {
		c.Close()
	}
	report("name", began, replica, err)
}

// awaited has the replicas for which the client waits.
var awaited sync.Map

// waitForReplica waits for an answer of some replica, unless the client already does.
func waitForReplica() {
	c, replica, err := request("/never")
	if err != nil {
		return
	}
	defer c.Close()
	if _, waits := awaited.LoadOrStore(replica, true); !waits {
		wait(replica, func() { _, _ = io.Copy(io.Discard, c) })
		awaited.Delete(replica)
	}
}

func waitForDatabase() {
	for range time.Tick(500 * time.Millisecond) {
		if db, err := connect(); err == nil {
			wait("db", func() { _ = execute(db, "select pg_sleep(1e6)") })
			_ = db.Conn().Close()
		}
	}
}

// wait reports the beginning and the end of a call that returns only when its connection to a server ends.
func wait(server string, call func()) {
	began := time.Now()
	report("waits", began, server, nil)
	call()
	report("woken", began, server, nil)
}

// commitRows commits two rows a second on one connection, and connects again after an error.
func commitRows() {
	var db *pgconn.PgConn
	for range time.Tick(500 * time.Millisecond) {
		began, row := time.Now(), rand.Text()
		sql := fmt.Sprintf("insert into rows values ('%s')", row)
		var err error
		if db == nil {
			db, err = connect()
			sql = "create table if not exists rows (id text); " + sql
		}
		if err == nil {
			err = execute(db, sql)
		}
		if err != nil && db != nil {
			_ = db.Conn().Close()
			db = nil
		}
		report("rows", began, row, err)
	}
}

func connect() (*pgconn.PgConn, error) {
	cfg := must(pgconn.ParseConfig("postgres://postgres:opensesame@db/postgres?sslmode=disable&connect_timeout=10"))
	cfg.DialFunc = dialer.DialContext
	return pgconn.ConnectConfig(context.Background(), cfg)
}

// execute has no time limit, which is the default of libpq and JDBC.
func execute(db *pgconn.PgConn, sql string) error {
	_, err := db.Exec(context.Background(), sql).ReadAll()
	return err
}
