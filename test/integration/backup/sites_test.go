package backup

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/pebble"
)

// TestCertificatesSurviveARestore removes a site before the backup, so that its certificate can return only from the backup. It
// adds another site after the backup, which must return without `mezzo up`.
func TestCertificatesSurviveARestore(t *testing.T) {
	testenv.Long(t)
	netns.Run(t, func(n *netns.Network) {
		const early, late = "shop", "late"
		acme := pebble.Start(t, pebble.Options{IP: netns.ObserverIP})
		c := start(t, n, netns.Options{Masters: 1, Agents: 1, MasterFlags: acme.Flags()})
		m, a := c.Masters[0], c.Agents[0]
		awaitCertificate := func(project string) (serial string) {
			c.Until("the site has a certificate", func() bool {
				conn, err := tls.Dial("tcp", a.IP+":443", &tls.Config{ServerName: project + ".example.com", RootCAs: acme.Roots()})
				if err == nil {
					serial = conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
					conn.Close()
				}
				return err == nil
			})
			return serial
		}
		deploy := func(project string) (serial string) {
			acme.SetRecords(project+".example.com", a.IP)
			file := c.Write(project+".yaml", fmt.Sprintf(`{name: %s, services: {web: {image: "file://%s", command: httpd -f -p 8000,
stop_grace_period: 1s, deploy: {update_config: {monitor: 1s}}, x-mezzo: {https: "%[1]s.example.com:8000"}}}}`, project, c.busybox))
			c.Logf("%s", c.expect(c.SpawnMezzo("up", "-f", file), true))
			return awaitCertificate(project)
		}
		serial, root := deploy(early), c.Mezzo("sites", "root")
		c.Mezzo("down", early)
		c.Until("the proxy has ended", func() bool { return !strings.Contains(a.Sh("ss -lnt"), ":443 ") })

		backup, passphrase := c.Dir+"/mezzo.backup", "--passphrase-file="+c.Write("passphrase", "correct horse battery staple")
		c.Mezzo("admin", "backup", "create", backup, passphrase)
		lostSerial := deploy(late)
		m.Kill()
		m.Sh("rm -r " + m.WorkDir())
		c.expect(c.on(m, "admin", "backup", "restore", backup, passphrase), true)
		m.Start(withoutToken(c.MasterArgs)...)
		c.Until("the later site has a new certificate", func() bool { return awaitCertificate(late) != lostSerial })
		c.Until("the pause has ended", func() bool { return c.SpawnMezzo("admin", "backup", "resume", "--force").Wait() == 0 })
		c.Until("the agent is back", func() bool { return c.Active(a) })
		c.Expect("the sites", c.Mezzo("sites"), `^https://late.example.com +late/web `)
		if got := deploy(early); got != serial || acme.Orders() != 3 || c.Mezzo("sites", "root") != root {
			t.Errorf("after %d orders, the certificate %s has become %s, or the root for local names has changed", acme.Orders(), serial, got)
		}
	})
}
