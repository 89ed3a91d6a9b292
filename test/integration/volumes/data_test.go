package volumes

import (
	"fmt"

	"mezzo/test/harness/netns"
)

// editsKeepData follows docs/guides/data.md: one row outlives new names, a new constraint and a deletion.
func (s *site) editsKeepData() {
	const file = `
name: %s
services:
  %s:
    image: %s
    command: [sleep, "9999"]
    stop_grace_period: 0s
    volumes: ["%s:/data"]
    deploy: {placement: {constraints: [node.hostname == %s]}}
volumes: {%[4]s: {}}
`
	var path string
	edit := func(project, service, volume string, on *netns.Host) (up string) {
		path = s.Write("notes/compose.yaml", fmt.Sprintf(file, project, service, s.Busybox(), volume, on.Name))
		return "mezzo up -f " + path
	}
	hasRow := func(service string) { s.member.Succeeds("mezzo exec "+service+" cat /data/row", "precious") }
	first, second := s.Agents[0], s.Agents[1]

	s.member.Succeeds(edit("notes", "db", "pg", first) + " && mezzo exec notes/db -- sh -c 'echo precious >/data/row'")

	up := edit("notes", "db", "pgdata", first)
	s.member.Fails(up, "EMPTY", "--keep-data or --leave-data")
	s.member.Succeeds(up + " --keep-data")
	hasRow("notes/db")
	for _, command := range []string{
		"volumes rm notes_pg --purge", "volumes snapshot notes_pg", "volumes snapshots notes_pg", "volumes export notes_pg -",
		"volumes export " + first.Name + " notes_pg -", "run -v notes_pg:/data:ro " + s.Busybox() + " true",
	} {
		s.member.Fails("mezzo "+command, "notes_pg is now called notes_pgdata")
	}
	s.member.Succeeds("mezzo volumes export --live notes_pgdata - | tar tz", "row")
	s.member.Succeeds("mezzo volumes export --live "+first.Name+" notes_pgdata - | tar tz", "row")

	up = edit("notes", "postgres", "pgdata", first)
	s.member.Fails(up, "--share-data", "--prune")
	s.member.Succeeds(up + " --prune")
	s.member.Fails("mezzo run -v notes_pgdata:/data "+s.Busybox()+" true", "--share-data")
	s.member.Fails("mezzo scale notes/postgres=2", "--share-data")

	up = edit("notes", "postgres", "pgdata", second)
	s.member.Fails(up, "add --keep-data")
	s.member.Succeeds(up+" --keep-data", "moved notes_pgdata to "+second.Name)
	hasRow("notes/postgres")

	s.member.Succeeds("mezzo down notes")
	up = edit("wiki", "postgres", "pgdata", second)
	s.member.Fails(up, "EMPTY")
	s.member.Succeeds(up + " --keep-data")
	hasRow("wiki/postgres")

	s.member.Succeeds("mezzo down --volumes -f "+path, "`mezzo volumes undelete wiki_pgdata` brings it back until")
	s.await("mezzo volumes", "can be undeleted until")
	s.member.Succeeds("mezzo volumes undelete wiki_pgdata && " + up)
	hasRow("wiki/postgres")

	s.member.Succeeds("mezzo down --volumes --purge -f "+path, "purged 1 deleted volume")
	s.member.Succeeds("mezzo volumes rm " + s.awaitOldCopy(first, "").Name)
	for _, h := range s.Agents {
		if left := h.Find(h.WorkDir(), "-name row -path '*/notes_pg*'"); left != "" {
			s.t.Errorf("%s still has %s", h, left)
		}
	}
}
