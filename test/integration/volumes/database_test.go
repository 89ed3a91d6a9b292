package volumes

import (
	"fmt"
	"testing"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/s3"
)

// TestDatabase drains the machine of a busy PostgreSQL, and then destroys its next one. The snapshots are on other agents.
func TestDatabase(t *testing.T) {
	image := apps.Image(t, apps.Postgres)
	netns.Run(t, func(n *netns.Network) { outlivesTwoMachines(startSite(t, n, netns.Options{}), image) })
}

// TestDatabaseWithS3 is like TestDatabase, with the snapshots on a real S3 server.
func TestDatabaseWithS3(t *testing.T) {
	testenv.Long(t)
	image := apps.Image(t, apps.Postgres)
	s3.Install(t)
	netns.Run(t, func(n *netns.Network) {
		s := startSite(t, n, netns.Options{})
		s.Client.Shell().With("MEZZO_MASTER=" + s.MasterList).Succeeds(fmt.Sprintf(
			"echo %s | mezzo admin repository set s3://%s/site --endpoint=%s --access-key=%s",
			s3.SecretKey, s3.Bucket, s3.Real(t, n.Client.IP).Endpoint, s3.AccessKey))
		outlivesTwoMachines(s, image)
		s.member.Succeeds("mezzo volumes snapshots", "s3://"+s3.Bucket)
	})
}

func outlivesTwoMachines(s *site, image string) {
	db := s.startPostgres(image, "{x-mezzo: {snapshots: {every: 1h, max_pause: 2m}}}")
	s.member.Succeeds(pgbench + "--initialize --quiet")
	load := func() { s.member.Spawn(pgbench + "--client=2 --rate=200 --time=3600") } // it ends with its server

	load()
	first := db.home()
	s.Mezzo("drain", first.Name)
	db.keepsRows("a drain")
	s.wantBalance(db)
	if db.home() == first {
		s.t.Fatalf("the database still runs on %s", first)
	}
	s.Mezzo("agents", "reactivate", first.Name)

	load()
	db.awaitCommits()
	before := db.acknowledged()
	s.member.Succeeds("mezzo volumes snapshot shop_data")
	s.await("mezzo volumes snapshots", " protected ")
	lost := db.home()
	lost.PowerOff()
	s.recoverFrom(lost)
	db.wentBack(before, "the loss of its machine")
	s.wantBalance(db)
	s.await("mezzo volumes snapshots", " protected ")
}

const pgbench = "mezzo exec shop/db -- env PGUSER=postgres pgbench "

// recoverFrom runs `mezzo recover` as an admin, once the cluster has noticed that the machine is off.
func (s *site) recoverFrom(lost *netns.Host) {
	s.t.Helper()
	s.Until("the machine counts as lost", func() bool { return s.SpawnMezzo("recover", "--dry-run", lost.Name).Wait() == 0 })
	s.Mezzo("recover", "--yes", lost.Name)
}

// wantBalance checks the rule that each transaction of pgbench keeps. Files from different points in time would break it.
func (s *site) wantBalance(db *client) {
	s.t.Helper()
	sums, err := query(s.t.Context(), db.home().IP, `select sum(abalance) from pgbench_accounts union
		select sum(tbalance) from pgbench_tellers union select sum(bbalance) from pgbench_branches`)
	if err != nil || len(sums) != 1 {
		s.t.Fatalf("accounts, tellers and branches have the sums %v, want the same for all: %v", sums, err)
	}
}
