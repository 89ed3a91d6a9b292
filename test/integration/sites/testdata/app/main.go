// The application of the tests. It answers with its greeting and the visitor's address, and echoes WebSocket messages at /echo.
// With the greeting "mute" it never listens, and after a request for /close it no longer does. With the greeting "broken" it
// answers with 500. /replica identifies the process.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"github.com/coder/websocket"
)

func main() {
	http.HandleFunc("/{$}", func(w http.ResponseWriter, r *http.Request) {
		if os.Getenv("GREETING") == "broken" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintln(w, os.Getenv("GREETING"), r.Header.Get("X-Forwarded-Proto"), r.Header.Values("X-Forwarded-For"))
	})
	http.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) {
		conn, err := websocket.Accept(w, r, nil)
		for err == nil {
			var message []byte
			if _, message, err = conn.Read(r.Context()); err == nil {
				err = conn.Write(r.Context(), websocket.MessageText, message)
			}
		}
	})
	replica := rand.Text()
	http.HandleFunc("/replica", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, replica) })
	server := &http.Server{Addr: ":8000"}
	stopped, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	http.HandleFunc("/close", func(http.ResponseWriter, *http.Request) { server.Close() })
	if os.Getenv("GREETING") != "mute" {
		go server.ListenAndServe()
	}
	<-stopped.Done()
	server.Shutdown(context.Background())
}
