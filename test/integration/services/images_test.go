package services

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/test/harness/netns"
)

// imagesFile has a database whose image has the VOLUMEs /store and /unused. A secret lies in the latter.
const imagesFile = `name: app
services:
  db:
    image: 127.0.0.1:5000/db:1
    restart: always
    volumes: [/anonymous]
    secrets: [{source: key, target: /unused/keys/key}]
    network_mode: none
    stop_grace_period: 1ms
    deploy: {update_config: {monitor: 200ms}}
secrets:
  key: {environment: PATH}
`

// TestImages checks that a service keeps its image until a pull, and the data in its anonymous volumes until `down --volumes`.
func TestImages(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		agent, user, registry := c.Agents[0], c.Client.Shell(), imagetest.NewRegistry(t)
		listener := agent.Listen("127.0.0.1:5000")
		go func() {
			_ = http.Serve(listener, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: registry.Host})) // until the test ends
		}()
		push := func(version, store string) {
			image, err := imagetest.Build(imagetest.Options{
				Cmd: []string{"sleep", "9999"}, Files: map[string]string{"store/version": version, "unused/version": version},
				Volumes: map[string]struct{}{store: {}, "/unused": {}},
			})
			if err != nil {
				t.Fatal(err)
			}
			registry.Push(t, "db:1", image)
		}
		// read returns the version of the image, that of the image which filled /store, and what the test has written.
		const read = "mezzo exec db -- sh -c 'cat /unused/version /store/version /store/row /anonymous/row 2>/dev/null; echo .'"
		n.Write("compose.yaml", imagesFile)

		push("one,", "/store")
		if out := user.Succeeds("mezzo up && mezzo restart db", "it may write to an anonymous volume"); strings.Contains(out, "stays on") {
			t.Errorf("a volume without data pins its replica:\n%s", out)
		}
		push("two,", "/store")
		user.Succeeds("mezzo exec db -- sh -c 'printf a >/store/row; printf b >/anonymous/row'")
		user.Succeeds("mezzo restart db && mezzo up", "no changes", "db.1 stays on a1")
		user.Succeeds(read, "one,one,ab.")
		user.Succeeds("mezzo pull", "`mezzo up` rolls it out")
		user.Succeeds("mezzo up", "it keeps its data in /anonymous, /store")
		user.Succeeds(read, "two,one,ab.")

		push("three,", "/elsewhere")
		user.Fails("mezzo up --pull", "the image lacks the VOLUME that has the replica's data")
		push("two,", "/store")
		user.Succeeds("mezzo up --pull")

		registry.Misbehave(imagetest.Fault{Status: http.StatusForbidden})
		user.Fails("mezzo up --pull", "can't pull 127.0.0.1:5000/db:1: the registry denies access", "No service has changed")
		user.Succeeds("mezzo down && mezzo up", "gets its earlier data")
		user.Succeeds(read, "two,one,ab.")

		user.Succeeds("mezzo down --volumes --purge")
		if left := agent.Find(agent.WorkDir(), "-name '*.anon.*' -not -path '*/steps/*'"); left != "" {
			t.Errorf("volumes are left:\n%s", left)
		}
		user.Succeeds("mezzo up")
		user.Succeeds(read, "two,two,.")
	})
}
