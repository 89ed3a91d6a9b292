package soak

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"mezzo/api/mezzo/services"
	"mezzo/test/harness/netns"
)

// shopFile is the project that runs throughout. Its arguments are the image, the version of web, and the ledger's constraints.
// The version "bad" fails at once.
const shopFile = `
name: shop
services:
  web:
    image: %[1]s
    command: [sh, -ec, 'test %[2]s != bad; echo %[2]s >/tmp/index.html; exec httpd -f -p 80 -h /tmp']
    ports: ["8080:80"]
    x-mezzo: {https: "` + leaksHost + `:80"}
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1"], interval: 30s, start_period: 1m, start_interval: 1s}
    deploy: {replicas: 2, update_config: {monitor: 1s}, rollback_config: {monitor: 1s}}
  witness:
    image: %[1]s
    command: [sh, -c, 'while sleep 2; do seq -w 200; echo still here; done & exec sleep 99999999']
    deploy: {mode: global}
  ledger:
    image: %[1]s
    command: [sh, -c, 'touch /data/entries; exec sleep 88888888']
    volumes: ["data:/data"]
    deploy: {replicas: 1, placement: {constraints: [%[3]s]}}
  report:
    image: %[1]s
    command: [echo, reported]
    x-mezzo: {schedule: "@every 1m", overlap: allow, history: 3, retries: 2}
volumes:
  data:
    x-mezzo: {snapshots: {every: 1m, keep: "3"}}
`

// guestFile is a project that comes and goes. Its arguments are the image and a unique number.
const guestFile = `
name: guest-%[2]d
services:
  app:
    image: %[1]s
    command: [sleep, "77777777"]
    volumes: ["scratch:/data"]
    deploy: {update_config: {monitor: 1s}}
volumes:
  scratch:
`

// deploy starts the deployment of a round: an update of web, a bad version of it, a new project, or
// nothing. A fault may disturb it. Call finish after the fault: it completes or undoes the deployment.
func (s *soak) deploy(round int) (finish func()) {
	up := func(file string, code int) {
		s.start(operation{name: "mezzo up", run: func(s *soak, _ int) error { return s.expect(code, "", "up", "-f", file) }})
	}
	switch round % 8 {
	case 1, 5:
		s.version = fmt.Sprint("v", round)
		up(s.writeShop(s.version), 0)
	case 3:
		up(s.writeShop("bad"), 1)
	case 7:
		file := s.Write("guest.yaml", fmt.Sprintf(guestFile, s.image, round))
		up(file, 0)
		return func() {
			s.eventually("the guest has come and gone", func() error {
				return errors.Join(s.expect(0, "", "up", "-f", file), s.expect(0, "", "down", "--volumes", "--purge", "-f", file))
			})
		}
	}
	return func() {}
}

// snapshot starts a snapshot of the ledger's volume in every second round, beside those of its schedule. A fault may
// disturb it. Call finish after the fault: it reads all snapshots back, and deletes those that retention would keep for ever.
func (s *soak) snapshot(round int) (finish func()) {
	if round%2 == 1 {
		return func() {}
	}
	s.start(operation{name: "snapshot", run: func(s *soak, _ int) error {
		return s.expect(0, "of shop_data is in", "volumes", "snapshot", "shop_data")
	}})
	return func() {
		s.eventually("the volume is protected", s.tidySnapshots)
		s.eventually("all snapshots are good", func() error { return s.expect(0, "", "volumes", "snapshots", "verify", "shop_data", "--all") })
	}
}

// tidySnapshots deletes the manual snapshots, and returns an error unless the ledger's volume is protected.
// No fault of the soak may damage a snapshot.
func (s *soak) tidySnapshots() error {
	list := s.SpawnMezzo("volumes", "snapshots", "-o", "json", "shop_data")
	if err := outcome(list, 0, "shop_data"); err != nil {
		return err
	}
	var c services.Catalogue
	check(s.t, json.Unmarshal([]byte(list.Stdout.String()), &c))
	v := c.Volumes[0]
	if v.Protection.Damaged > 0 {
		s.t.Fatalf("a snapshot is damaged:\n%s", list.Output())
	}
	for _, one := range v.Snapshots {
		if !one.Manual {
			continue
		}
		if err := s.expect(0, "", "volumes", "snapshots", "rm", "shop_data", one.ID); err != nil {
			return err
		}
	}
	if v.Protection.State != services.Protected {
		return fmt.Errorf("the volume is %s: %s", v.Protection.State, v.Protection.Message)
	}
	return nil
}

func (s *soak) writeShop(version string) (path string) {
	return s.Write("shop.yaml", fmt.Sprintf(shopFile, s.image, version, s.constraint))
}

// checkShop waits until the shop has recovered. It checks that the volume has each acknowledged entry
// once, and that the hosts that never lose power still run their first witness.
func (s *soak) checkShop() {
	s.eventually("the shop is up", func() error { return s.expect(0, "", "up", "-f", s.writeShop(s.version)) })
	for i, a := range s.Agents {
		s.eventually(a.Name+" serves the site", func() error { return s.visit(i) })
		s.eventually(a.Name+" forwards to the current version", func() error { return s.askWeb(a) })
	}
	var file *netns.Process
	s.eventually("the ledger answers", func() error {
		file = s.SpawnMezzo("exec", "shop/ledger", "--", "cat", "/data/entries")
		return outcome(file, 0, "")
	})
	found := map[string]int{}
	// After a loss of power, zeros can stand in place of an entry that was not acknowledged.
	for _, entry := range strings.Fields(strings.ReplaceAll(file.Stdout.String(), "\x00", " ")) {
		found[entry]++
	}
	for _, n := range s.entries {
		if count := found[fmt.Sprint(n)]; count != 1 {
			s.t.Fatalf("the volume has the acknowledged entry %d %d times", n, count)
		}
	}
	for _, a := range s.Agents[:2] {
		now := a.Processes("^sleep 99999999")
		if first, ok := s.witnesses[a]; now == "" || ok && now != first {
			s.t.Errorf("the witness of %s was %q, and is now %q", a, first, now)
		}
		s.witnesses[a] = now
	}
}

// askWeb returns an error unless the published port of an agent answers with the current version.
func (s *soak) askWeb(a *netns.Host) error {
	fresh := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := fresh.Get("http://" + a.IP + ":8080/")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && string(body) != s.version+"\n" {
		return fmt.Errorf("got %q, want %s", body, s.version)
	}
	return err
}

// eventually repeats try until it succeeds, and logs its errors.
func (s *soak) eventually(what string, try func() error) {
	s.t.Helper()
	s.Until(what, func() bool {
		err := try()
		if err != nil {
			s.Logf("waiting until %s: %v", what, err)
			<-time.After(2 * time.Second) // commands are costly
		}
		return err == nil
	})
}
