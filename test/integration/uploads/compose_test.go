package uploads

import (
	"os"
	"path/filepath"
	"strings"

	"mezzo/internal/bundle"
)

// shop builds one image, and mounts a file, a read-only directory with a mount inside, and two nested data directories.
// Each service writes what it sees to the volume, where the test reads it.
const shop = `
services:
  web:
    build: {context: ../app, dockerfile: Build, target: prod, args: {WHO: ann}}
    command: [/busybox, sh, -c, "/custom/report.sh >/data/web.new && /busybox mv /data/web.new /data/web && exec /busybox sleep 1000"]
    volumes: [./web.conf:/etc/web.conf, ./scripts:/custom:ro, ./data:/data, cache:/custom/cache]
    <<: &quick
      network_mode: none
      stop_grace_period: 1ms
      deploy: {update_config: {monitor: 1ms}}
  db:
    image: upload://web:2
    command: [sh, -c, "echo started >>/db/rows; exec sleep 1000"]
    volumes: [./data/db:/db]
    <<: *quick
volumes:
  cache:
`

// compose deploys files and a build with mezzo up. It uses the build context that builds has left.
func compose(ann, _ user) {
	ann.Succeeds(`umask 022; mkdir -p shop/scripts shop/data/db && cd shop && echo seed >data/db/rows && echo port=1 >web.conf &&
		printf '#!/busybox sh\n/busybox touch /custom/cache/x && /busybox cat /page /etc/web.conf\n' >scripts/report.sh &&
		chmod 700 scripts/report.sh`)
	check(ann.t, os.WriteFile(filepath.Join(ann.c.Dir, "shop/compose.yaml"), []byte(shop), 0o644))
	const up = buildahEnv + "cd shop; mezzo up"
	ann.Succeeds(up)
	expectData(ann, "web", "second\nport=1\n")
	expectData(ann, "db/rows", "seed\nstarted\n")

	// An edit of the seed restarts the tasks that mount it, and arrives beside what a task has changed.
	ann.Succeeds("echo other >shop/data/db/note; " + up)
	expectData(ann, "db/note", "other\n")
	expectData(ann, "db/rows", "seed\nstarted\nstarted\n")

	// An edit of the file rolls only its user. The build is unchanged.
	out := ann.Succeeds("echo port=2 >shop/web.conf; " + up)
	if strings.Contains(out, "uploaded upload://") {
		ann.t.Errorf("the unchanged build was uploaded again:\n%s", out)
	}
	expectData(ann, "web", "second\nport=2\n")
	expectData(ann, "db/rows", "seed\nstarted\nstarted\n")
}

// rollback returns to the first version, after the masters have collected garbage that is younger than its file.
func rollback(ann, _ user) {
	first, err := bundle.PackContent([]byte("port=1\n"), 0o644)
	check(ann.t, err)
	if n := copies(ann.c, first.Bundle.String()); n != 3 {
		ann.t.Errorf("%d masters have the file of the stored version", n)
	}
	ann.Succeeds("mezzo rollback web --dry-run", "~ web")
	ann.Succeeds("mezzo rollback web")
	expectData(ann, "web", "second\nport=1\n")
	ann.Succeeds("mezzo down shop")
}

// expectData waits until a file in the volume for ./data has some content.
func expectData(ann user, file, want string) {
	ann.t.Helper()
	agent := ann.c.Agents[0]
	ann.c.Until(file+" is "+want, func() bool {
		return agent.Find(agent.WorkDir(), "-path '*/shop_dir.data/*"+file+"' -exec cat {} +") == want
	})
}
