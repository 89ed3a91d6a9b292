package backup

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/api/mezzo/repository"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/s3"
)

// awaitBackups waits until the status of the scheduled backups has a property, and returns it.
func (c *cluster) awaitBackups(what string, ok func(repository.Backups) bool) repository.Backups {
	c.t.Helper()
	var s repository.Status
	c.Until(what, func() bool {
		s = repository.Status{}
		p := c.SpawnMezzo("admin", "repository", "show", "-o", "json")
		return p.Wait() == 0 && json.Unmarshal([]byte(p.Stdout.String()), &s) == nil && ok(*s.Backups)
	})
	return *s.Backups
}

// loseMaster destroys the only master, and restores it from a file with the kept key.
func (c *cluster) loseMaster(file, key string) {
	c.t.Helper()
	m := c.Masters[0]
	m.Kill()
	m.Sh("rm -r " + m.WorkDir())
	c.expect(c.on(m, "admin", "backup", "restore", file, "--passphrase-file="+c.Write("wrong", strings.Repeat("0", 64))), false, "key is wrong")
	c.expect(c.on(m, "admin", "backup", "restore", file, "--passphrase-file="+c.Write("mezzo.key", key)), true)
	m.Start(withoutToken(c.MasterArgs)...)
	c.Until("the agents are back", func() bool { return c.Active(c.Agents...) })
}

// TestScheduledBackupOnAnAgent also checks who gets which key, and that an agent's store admits no login.
func TestScheduledBackupOnAnAgent(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		c := start(t, n, netns.Options{Masters: 1, Agents: 1})
		agent, member := c.Agents[0], c.AddTeam(n.Client, "shop")
		c.Mezzo("team", "add", "other")
		member.Fails("mezzo admin repository key", "add --team")
		member.Fails("mezzo admin repository key --team=other")
		member.Fails("mezzo admin repository backups --every=1h")
		member.Fails("echo secret | mezzo admin repository set s3://mine --access-key=a --endpoint=http://127.0.0.1:1", "may not")
		teamKey := member.Succeeds("mezzo admin repository key --team=shop")
		member.Succeeds("mezzo admin repository show", "on other agents", "NOT KEPT", "an admin must run `mezzo admin repository key`")
		c.expect(c.SpawnMezzo("doctor"), false, "repository.key")
		manual := c.Dir + "/manual.backup"
		c.expect(c.SpawnMezzo("admin", "backup", "create", manual), false, "nobody has exported the recovery key")
		p := c.SpawnMezzo("admin", "repository", "key")
		c.expect(p, true, "keep this key outside")
		key := p.Stdout.String()
		if want := repository.TeamKey(strings.TrimSpace(key), "shop") + "\n"; teamKey != want {
			t.Errorf("the team's key is %q, want %q", teamKey, want)
		}
		if out := c.try("admin", "repository") + c.try("doctor"); strings.Contains(out, "nobody has exported") {
			t.Errorf("the key is kept, but:\n%s", out)
		}
		c.Masters[0].Sh(fmt.Sprintf("! grep -rqF %s %s", strings.TrimSpace(key), c.Masters[0].WorkDir()))
		c.Mezzo("admin", "backup", "create", manual)
		c.expect(c.SpawnMezzo("admin", "backup", "verify", manual), false, "it is encrypted", "recovery key")
		c.awaitBackups("the default has stored a backup", func(b repository.Backups) bool { return b.Default && len(b.Stored) > 0 })

		agent.FillDisk()
		c.Mezzo("admin", "repository", "backups", "--every=1h", "--keep=1")
		c.awaitBackups("the backup fails", func(b repository.Backups) bool { return strings.Contains(b.Error, "is full") })
		c.expect(c.SpawnMezzo("doctor"), false, "repository.backup", "is full")
		agent.FreeDisk()
		c.Mezzo("admin", "repository", "backups", "--every=1h")
		c.awaitBackups("a backup is stored", func(b repository.Backups) bool { return len(b.Stored) == 1 && b.Error == "" })

		dir := agent.Path(agent.WorkDir() + "/repositories/masters")
		request, _ := http.NewRequest(http.MethodDelete, "https://"+agent.IP+":5051/repositories/masters?all=true", nil)
		request.SetBasicAuth(netns.Principal, c.Secret)
		resp, err := (&http.Transport{TLSClientConfig: c.TLS, DisableKeepAlives: true}).RoundTrip(request)
		if err != nil || resp.StatusCode != http.StatusForbidden {
			t.Fatalf("an admin without a ticket: %v, %v", resp, err)
		}
		resp.Body.Close()

		c.Logf("another key brings a new backup, which replaces the first")
		kept := strings.Repeat("5a", repository.KeyBytes)
		n.Client.Shell().Succeeds("echo "+kept+" | mezzo admin repository key --import", "Old key:")
		c.expect(c.SpawnMezzo("admin", "repository", "key", "--all"), true, kept+"\n"+key)
		c.expect(c.SpawnMezzo("admin", "repository", "key"), true, kept, "add --all")
		c.Mezzo("admin", "backup", "verify", manual, "--passphrase-file="+c.Write("keys", kept+"\n"+key))
		member.Succeeds("mezzo admin repository key --team=shop 2>&1", "add --all")
		second := c.awaitBackups("one backup is left", func(b repository.Backups) bool {
			return len(b.Stored) == 1 && b.Stored[0].Key == repository.Fingerprint(kept)
		}).Stored[0]
		file := filepath.Join(dir, path.Base(second.Where))
		content, err := os.ReadFile(file)
		if all, _ := filepath.Glob(dir + "/*.f"); err != nil || len(all) != 1 {
			t.Fatalf("%s is the backup, and the agent has %v: %v", second.Where, all, err)
		}
		c.loseMaster(c.Write("mezzo.backup", string(content)), kept+"\n")
		c.expect(c.SpawnMezzo("admin", "repository", "key", "--all", "--team=shop"), true, teamKey)
	})
}

func TestScheduledBackupOnS3(t *testing.T) {
	testenv.Long(t)
	s3.Install(t)
	netns.Run(t, func(n *netns.Network) {
		c, server := start(t, n, netns.Options{Masters: 1, Agents: 1}), s3.Real(t, n.Client.IP)
		admin := n.Client.Shell()
		set := func(secret, bucket string) string {
			return fmt.Sprintf("echo %s | mezzo admin repository set s3://%s --endpoint=%s --access-key=%s", secret, bucket, server.Endpoint, s3.AccessKey)
		}
		admin.Fails(set("wrong", s3.Bucket), "nothing was changed", "credentials")
		admin.Fails(set(s3.SecretKey, "absent"), "does not exist")
		admin.Succeeds("mezzo admin repository show", "on other agents")
		admin.Succeeds(set(s3.SecretKey, s3.Bucket+"/c1"), "in s3://snapshots/c1 at", "mezzo admin repository key")
		c.Masters[0].Sh(fmt.Sprintf("! grep -rqF %s %s", s3.SecretKey, c.Masters[0].WorkDir()))
		if out := admin.Succeeds("mezzo admin repository show -o json") + c.Masters[0].Log(); strings.Contains(out, s3.SecretKey) {
			t.Error("the secret key is shown or logged")
		}
		c.Mezzo("image", "push", c.busybox, "tools")
		c.Mezzo("admin", "repository", "backups", "--every=10s", "--keep=2")
		first := c.awaitBackups("a backup is in the bucket", func(b repository.Backups) bool {
			return len(b.Stored) > 0 && strings.HasPrefix(b.Stored[0].Where, "s3://")
		}).Stored[0]
		fileOf := func(b repository.Backup) string { return server.Dir + strings.TrimPrefix(b.Where, "s3://"+s3.Bucket) }
		c.Until("the first backup has expired", func() bool {
			_, err := os.Stat(fileOf(first))
			return err != nil
		})
		key := admin.Succeeds("mezzo admin repository key 2>/dev/null")
		admin.Succeeds("mezzo admin repository backups --off")
		last := c.awaitBackups("two backups stay", func(b repository.Backups) bool { return len(b.Stored) >= 2 }).Stored[0]
		c.loseMaster(fileOf(last), key)
		admin.Succeeds("mezzo image ls", "tools")
		admin.Succeeds("mezzo admin repository", "in s3://snapshots/c1 at")
	})
}
