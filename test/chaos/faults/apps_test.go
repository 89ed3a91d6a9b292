package faults

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"mezzo/images/imagetest/apps"
	"mezzo/test/harness/netns"
)

// TestServers checks that stock-style nginx and redis on the agent's network answer from another host, and that
// `mezzo kill` lets them shut down in their own way.
func TestServers(t *testing.T) {
	servers := []struct{ name, image, address, request, answer, lastWords string }{
		{"nginx", apps.Image(t, apps.Nginx), "a1:80", "GET / HTTP/1.0\r\n\r\n", "Welcome to nginx", "gracefully shutting down"},
		{"redis", apps.Image(t, apps.Redis), "a1:6379", "PING\r\nQUIT\r\n", "+PONG", "DB saved on disk"},
	}
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		for _, s := range servers {
			run := c.SpawnMezzo("run", "--name="+s.name, "--network=host", "--kill-grace=1m", s.image)
			c.Until(s.name+" answers", func() bool {
				if run.Ended() {
					t.Fatalf("%s has ended:\n%s", s.name, run.Output())
				}
				return strings.Contains(ask(s.address, s.request), s.answer)
			})
			c.Mezzo("kill", s.name)
			run.Wait()
			if !strings.Contains(run.Output(), s.lastWords) {
				t.Errorf("the output of %s lacks %q:\n%s", s.name, s.lastWords, run.Output())
			}
		}
	})
}

// ask sends a request over TCP, and returns all that the server answers. It returns "" if there is no server.
func ask(address, request string) string {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return ""
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
	_, _ = io.WriteString(conn, request)
	answer, _ := io.ReadAll(conn)
	return string(answer)
}
