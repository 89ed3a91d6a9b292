// The web application of the soak. GET / answers with its version, and POST /orders/ID commits a row to the database.
//
//	app VERSION PORT
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"
)

func main() {
	http.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, os.Args[1]) })
	http.HandleFunc("POST /orders/{id}", func(w http.ResponseWriter, r *http.Request) {
		if err := order(r.Context(), r.PathValue("id")); err != nil {
			host, _ := os.Hostname()
			http.Error(w, host+": "+err.Error(), http.StatusServiceUnavailable)
		}
	})
	stopped, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	server := &http.Server{Addr: ":" + os.Args[2]}
	go func() {
		if err := server.ListenAndServe(); err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()
	<-stopped.Done()
	_ = server.Shutdown(context.Background()) // it finishes the requests that it has
}

// order uses a new connection, so that each order tests the database's name.
func order(ctx context.Context, id string) error {
	db, err := pgconn.Connect(ctx, "postgres://postgres:opensesame@db/postgres?sslmode=disable")
	if err != nil {
		return err
	}
	defer db.Close(ctx)
	return db.ExecParams(ctx, "insert into orders values ($1)", [][]byte{[]byte(id)}, nil, nil, nil).Read().Err
}
