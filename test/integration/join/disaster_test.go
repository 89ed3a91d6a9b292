package join

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/services"
	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// plainDatabase is a Compose file that knows nothing of mezzo.
const plainDatabase = `name: shop
services:
  db:
    image: postgres:17
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h 127.0.0.1 -U postgres, interval: 1s, start_period: 5m}
volumes:
  data:
`

// survivors is a cluster that loses one machine after the other.
type survivors struct {
	*week
	key  string // the recovery key, as the admin has kept it
	rows int    // the number of rows in the last snapshot
}

// TestDefaultsSurviveLostMachines follows the README's install, and deploys PostgreSQL without any setting for snapshots or backups. It
// destroys the database's machine, and then the only master, which has the database too. Each time the rows of the last snapshot return.
func TestDefaultsSurviveLostMachines(t *testing.T) {
	testenv.Long(t)
	testenv.NeedProgram(t, "pebble", "curl")
	apps.Image(t, apps.Postgres)
	netns.Run(t, func(n *netns.Network) {
		s := &survivors{week: &week{internet: startInternet(t, n)}}
		s.push("postgres:17", apps.Open(t, apps.Postgres))
		s.install()
		n.Write("home/h1/shop/compose.yaml", plainDatabase)
		s.h1.says("mezzo agents deactivate h1", 0, "") // the database must begin on another machine than the master
		s.h1.in("shop").says("mezzo up", 0, "snapshot")
		s.h1.says("mezzo agents reactivate h1", 0, "")
		s.addRows()
		s.awaitDefaultSnapshot()

		lost := s.database()
		s.destroy(lost)
		s.recoverFrom(lost)
		s.addRows()
		if s.database().Name != "h1" {
			s.h1.says("mezzo volumes move shop_data h1", 0, "")
		}
		s.awaitBackup()
		s.addRows()
		s.h1.says("mezzo volumes snapshot shop_data", 0, "") // as the schedule does; the masters' backup doesn't know this one

		lost = s.h1
		s.destroy(lost)
		s.restoreMaster()
		s.recoverFrom(lost)
	})
}

// install runs the commands of the README's section on three machines.
func (s *survivors) install() {
	readme, err := os.ReadFile("../../../README.md")
	must(s.t, err)
	line := func(command string) string {
		if !strings.Contains(string(readme), "$ "+command) {
			s.t.Fatalf("the README lacks the command %q", command)
		}
		return command
	}
	for _, name := range []string{"h1", "h2", "h3"} {
		m := s.addMachine(name)
		m.run(line("sudo apt install ./mezzo_*_amd64.deb"))
		s.cluster = append(s.cluster, m)
	}
	s.h1 = s.cluster[0]
	s.joinOthers(s.h1.says(line("sudo mezzo init"), 0, "The recovery key is in /etc/mezzo/recovery.key"))
	s.await(s.h1, "mezzo doctor cluster || true", map[string]int{"nobody has exported the recovery key": 1})
	s.key = s.h1.run(line("sudo mezzo admin repository key"))
	if file := s.h1.run("cat /etc/mezzo/recovery.key"); strings.TrimSpace(file) != strings.TrimSpace(s.key) {
		s.t.Fatalf("`mezzo init` has written the key %q, but the cluster has %q", file, s.key)
	}
}

// joinOthers runs the line in the output of `mezzo init` on all machines but the master's.
func (s *survivors) joinOthers(output string) {
	for _, m := range s.cluster {
		if m.Name != s.h1.Name {
			m.says("sudo "+joinLine(s.t, output), 0, "")
		}
	}
}

const psql = `mezzo exec shop/db psql -U postgres -Atqc "%s" </dev/null`

func (s *survivors) addRows() {
	s.h1.run(fmt.Sprintf(psql, "create table if not exists orders (n int); insert into orders select generate_series(1, 1000)"))
	s.rows += 1000
}

// awaitDefaultSnapshot waits for the first snapshot, which nobody has asked for. On a slow machine, that snapshot is older than the rows,
// and a command then stands in for the next hour's.
func (s *survivors) awaitDefaultSnapshot() {
	written := time.Now()
	s.await(s.h1, "mezzo volumes", map[string]int{`shop_data .* ago`: 1})
	var catalogue services.Catalogue
	must(s.t, json.Unmarshal([]byte(s.h1.run("mezzo volumes snapshots shop_data -o json")), &catalogue))
	if catalogue.Volumes[0].Snapshots[0].Time.Before(written) {
		s.h1.says("mezzo volumes snapshot shop_data", 0, "")
	}
}

// database returns the machine on which PostgreSQL runs.
func (s *survivors) database() machine {
	i := -1
	s.n.Until("the database runs", func() bool {
		i = slices.IndexFunc(s.cluster, func(m machine) bool { return m.Processes("^postgres$") != "" })
		return i >= 0
	})
	return s.cluster[i]
}

func (s *survivors) destroy(m machine) {
	s.n.Logf("%s is destroyed", m.Name)
	m.PowerOff()
	s.cluster = slices.DeleteFunc(s.cluster, func(other machine) bool { return other.Name == m.Name })
}

// recoverFrom runs the README's command for a lost machine, and checks the rows.
func (s *survivors) recoverFrom(lost machine) {
	s.await(s.h1, "mezzo recover --yes "+lost.Name, nil)
	s.await(s.h1, fmt.Sprintf(psql, "select count(*) from orders"), map[string]int{`(?m)^\d+$`: 1})
	s.h1.says(fmt.Sprintf(psql, "select 'rows: ' || count(*) || '.' from orders"), 0, fmt.Sprintf("rows: %d.", s.rows))
}

// awaitBackup waits until the masters have stored a backup on the other machine, which began after the call.
func (s *survivors) awaitBackup() {
	since := strings.TrimSpace(s.h1.run("date -u +%Y%m%dT%H%M%SZ"))
	s.h1.run("mezzo user add ann") // the README's last line, and a change that brings a backup
	s.n.Until("the masters have a new backup", func() bool {
		var status repository.Status
		must(s.t, json.Unmarshal([]byte(s.h1.run("mezzo admin repository show -o json")), &status))
		stored := status.Backups.Stored
		return len(stored) > 0 && stored[0].Taken.Format(repository.BackupTime) > since && len(status.Warnings) == 0
	})
}

// restoreMaster follows docs/operation/backup.md on the last machine.
func (s *survivors) restoreMaster() {
	page := testenv.Blocks(s.t, "../../../docs/operation/backup.md")
	s.h1 = s.cluster[0]
	s.n.Write("home/"+s.h1.Name+"/mezzo.key", s.key)
	s.h1.says(page["find-backup"], 0, ".backup")
	s.joinOthers(s.h1.says(page["restore"], 0, "The cluster runs"))
	s.h1.says(strings.TrimSpace(page["resume"])+" --force --yes", 0, "The pause is over")
}
