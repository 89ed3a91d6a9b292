package services

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/client"
	"mezzo/test/harness/native"
)

// TestRemovalInUse checks that the leader keeps the secrets and tags that a service needs, whichever client asks.
func TestRemovalInUse(t *testing.T) {
	t.Parallel()
	c := &company{Cluster: native.Start(t), t: t, secrets: map[string]string{}}
	c.root = native.NewUser(t, c.Master)
	c.ci = c.add("ci", "in the team default")
	c.root.Must(t, "team", "add", "payments")
	archive := strings.TrimPrefix(c.Image, "file://")
	for _, team := range []string{"--team=default", "--team=payments"} {
		c.root.Must(t, "image", "push", team, archive, "box")
		c.root.Typing("x").Must(t, "secret", "put", team, "key")
	}
	pushed, _, err := c.ci.Run(t, "image", "push", archive, "alias")
	if err != nil {
		t.Fatal(err)
	}
	_, digest, _ := strings.Cut(strings.TrimSpace(pushed), "@")
	c.ci.Must(t, "up", c.file("shop", "web: secrets: [key]"))

	const inUse = "shop/web could start no new tasks"
	for _, r := range []client.Request{
		{Path: "/api/v1", JSON: map[string]any{"type": "REMOVE_SECRET", "remove_secret": map[string]string{"name": "key"}}},
		{Method: http.MethodDelete, Path: "/v2/box/manifests/latest"},
		{Method: http.MethodDelete, Path: "/v2/alias/manifests/" + digest}, // would remove all tags of the image
	} {
		err := client.Daemon{Addr: c.Master, HTTP: http.DefaultClient}.Do(t.Context(), r, nil)
		if client.StatusOf(err) != http.StatusConflict || !strings.Contains(err.Error(), inUse) {
			t.Fatalf("%s: got %v, want 409 with %q", r.Path, err, inUse)
		}
	}
	job := c.ci.Must(t, "run", "-dq", "--hold", "--network=none", "upload://alias", "true")
	c.ci.Fails(t, "a job of `mezzo queue` could start no new tasks", "image", "rm", "alias")
	c.ci.Must(t, "queue", "kill", job)
	c.ci.Must(t, "image", "rm", "alias")
	c.ci.Typing("x").Must(t, "secret", "put", "former")
	withFormer := filepath.Join(t.TempDir(), "former.yaml")
	const override = "services: {app: {secrets: [former]}}\nsecrets: {former: {external: true}}\n"
	if err := os.WriteFile(withFormer, []byte(override), 0o644); err != nil {
		t.Fatal(err)
	}
	c.ci.Must(t, "up", c.file("blog", "app: secrets: [key]"), "--file="+withFormer)
	watched := filepath.Join(t.TempDir(), "watched.yaml") // so that the next update can still be rolled back
	if err := os.WriteFile(watched, []byte("services: {app: {deploy: {update_config: {monitor: 5m}}}}\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	c.ci.Must(t, "up", "--detach", c.file("blog", "app: secrets: [key]"), "--file="+watched)
	c.ci.Fails(t, "a version of blog/app that still runs or can come back by itself", "secret", "rm", "former")
	c.ci.Must(t, "down", "blog")
	c.ci.Must(t, "secret", "rm", "former")
	c.root.Must(t, "acl", "deny", "ci", "view_services")
	for noun, name := range map[string]string{"secret": "key", "image": "box"} {
		c.root.Fails(t, inUse, noun, "rm", name, "--login=team:default")
		c.root.Must(t, noun, "rm", name, "--team=payments")
		c.ci.Fails(t, ": services that you may not see could start", noun, "rm", name)
		c.ci.Must(t, noun, "rm", name, "--force")
	}
}
