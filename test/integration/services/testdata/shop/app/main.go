// The app of TestShop. Each request inserts a row into PostgreSQL and counts in redis, over new connections.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"
)

func query(ctx context.Context, sql string) ([]*pgconn.Result, error) {
	conn, err := pgconn.Connect(ctx, "postgres://postgres:"+os.Getenv("PASSWORD")+"@db/postgres?sslmode=disable")
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	return conn.Exec(ctx, sql).ReadAll()
}

func count() error {
	conn, err := net.Dial("tcp", "cache:6379")
	if err != nil {
		return err
	}
	defer conn.Close()
	fmt.Fprint(conn, "INCR orders\r\n")
	if answer, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(answer, ":") {
		return fmt.Errorf("redis answers %q, %w", answer, err)
	}
	return nil
}

func order(w http.ResponseWriter, r *http.Request) {
	n, err := strconv.Atoi(r.PathValue("n"))
	if err == nil {
		_, err = query(r.Context(), fmt.Sprintf("insert into orders values (%d)", n))
	}
	if err == nil {
		err = count()
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	fmt.Fprint(w, os.Getenv("VERSION"))
}

func list(w http.ResponseWriter, r *http.Request) {
	results, err := query(r.Context(), "select n from orders")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	for _, row := range results[0].Rows {
		fmt.Fprintf(w, "%s\n", row[0])
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if len(os.Args) > 1 { // the migration
		if _, err := query(ctx, "create table if not exists orders (n int)"); err != nil {
			log.Fatal(err)
		}
		return
	}
	if os.Getenv("VERSION") == "bad" {
		log.Fatal("this version does not start")
	}
	http.HandleFunc("/order/{n}", order)
	http.HandleFunc("/orders", list)
	http.HandleFunc("/health", func(http.ResponseWriter, *http.Request) {})
	server := &http.Server{Addr: ":3000"}
	go func() { log.Print(server.ListenAndServe()) }()
	<-ctx.Done()
	if err := server.Shutdown(context.Background()); err != nil {
		log.Print(err)
	}
}
