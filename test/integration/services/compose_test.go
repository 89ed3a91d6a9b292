package services

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// habitsFile is the Compose file of TestComposeHabits.
const habitsFile = `
x-common: &common
  image: ${IMAGE}
  stop_grace_period: 1ms
  healthcheck: {disable: true}
  deploy: {update_config: {monitor: 200ms}}
services:
  db:
    <<: *common
    command: [sh, -c, 'echo db one; echo db two >&2; exec httpd -f -h /data']
    volumes: ["data:/data", "./pg:/pg", /anon, "./conf:/data/conf:ro"]
    healthcheck: {test: wget -qO- http://127.0.0.1/rows, start_period: 1m, start_interval: 200ms}
  app:
    <<: *common
    command: [sh, -c, 'httpd; echo app one; exec sleep 100000']
    environment: [PASSWORD, "MODE=${MODE:-old}"]
    working_dir: /etc
    ports: ["8080:80"]
    volumes: ["media:/media"]
    depends_on:
      db: {condition: service_healthy}
  tool:
    <<: *common
    profiles: [tools]
    command: [echo, tool]
  member:
    <<: *common
    profiles: [tools]
    volumes: ["own:/own"]
volumes: {data: , media: , own: {name: "shop_own-{{.Task.Slot}}"}}
`

// fakeDocker answers as Docker 20.10 does for one container of db, which runs if the file "running" exists.
const fakeDocker = `#!/bin/sh
case "$*" in
"ps --all --quiet --filter label=com.docker.compose.project=shop") echo c1 ;;
"container inspect c1") cat <<EOF
[{"Id": "c1", "Name": "/shop-db-1", "State": {"Running": $(test -e running && echo true || echo false)},
  "Config": {"Labels": {"com.docker.compose.service": "db", "com.docker.compose.container-number": "1"}},
  "Mounts": [{"Type": "volume", "Source": "/var/lib/docker/volumes/shop_data/_data", "Destination": "/data"},
    {"Type": "volume", "Source": "/var/lib/docker/volumes/1f/_data", "Destination": "/anon"},
    {"Type": "bind", "Source": "$PWD/conf", "Destination": "/data/conf"}, {"Type": "bind", "Source": "$PWD/pg", "Destination": "/pg"}]}]
EOF
;;
"cp c1:/data/. -" | "cp c1:/anon/. -") tar -C old -c . ;;
"cp c1:/pg/. -") tar -C pg -c .; test ! -e broken || { echo the engine has died >&2; exit 1; } ;;
*) echo "unexpected: $*" >&2; exit 1 ;;
esac
`

// TestComposeHabits brings a project along from Docker, and types what a user of Docker Compose types.
func TestComposeHabits(t *testing.T) {
	t.Parallel()
	netns.Run(t, func(n *netns.Network) {
		u := &terminal{Cluster: netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1}), t: t, dir: filepath.Join(n.Dir, "shop")}
		bin, _ := filepath.Abs(native.Binary(t))
		for _, err := range []error{
			os.Mkdir(u.dir, 0o755),
			os.Symlink(bin, filepath.Join(u.dir, "mezzo")),
			os.WriteFile(filepath.Join(u.dir, "docker"), []byte(fakeDocker), 0o755),
			os.WriteFile(filepath.Join(u.dir, "compose.yaml"), []byte(habitsFile), 0o644),
			os.WriteFile(filepath.Join(u.dir, ".env"), []byte("IMAGE="+busybox(t, n)+"\nPASSWORD=hunter2\n"), 0o644),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		u.adopt()
		u.runService()
		u.execAndLogs()
		u.stopAndStart()
	})
}

func (u *terminal) adopt() {
	u.expect("mkdir -p conf old/conf pg/base && echo 12 rows | tee old/rows old/conf/hidden pg/base/table conf/app.conf && "+
		"truncate -s 257M pg/wal && ln pg/base/table pg/link && chown -R 999:998 pg && chmod 700 pg && chmod 2750 pg/base && "+
		"chmod 600 pg/base/table pg/wal && mkfifo old/pipe && touch running", 0)
	u.expect("mezzo up --check", 0, `mezzo volumes import AGENT shop_dir.pg \./pg`)
	u.expect("mezzo up", 1, "mezzo volumes adopt", "!into an image", "!Plan for")
	u.expect("mezzo volumes adopt a1 --dry-run", 0, "/data of shop-db-1 -> shop_data", "not copied: volume shop_media")
	u.expect("mezzo volumes adopt a1", 1, "docker compose stop")
	u.expect("rm running; touch broken; mezzo volumes adopt a1", 1, "the engine has died")
	u.expect("rm broken; mezzo volumes adopt a1", 1, "nothing was copied", "shop_data", "!shop_dir.pg")
	u.expect("mezzo volumes adopt a1 --skip-existing", 0, "-> shop_dir.pg")
	u.expect("chown 33:34 conf/app.conf; mezzo volumes import a1 shop_media conf", 0)
	u.expect("mezzo run -q --no-deps db stat -c '%n %u:%g %a %h %s' /pg/base/table /pg/wal", 0,
		"^/pg/base/table 999:998 600 2 8\n/pg/wal 999:998 600 1 269484032\n$")
	u.expect("mezzo run -q --no-deps db stat -c '%u:%g %a' /pg /pg/base", 0, "^999:998 700\n999:998 2750\n$")
	u.expect("mezzo services", 0, "no services")
}

func (u *terminal) runService() {
	// Nothing is up yet. The run starts the database, and has the variables of the file as it is now.
	out := u.expect(`echo input | MODE=new mezzo run --rm -e MORE=1 app sh -c `+
		`'cat; echo $PASSWORD $MODE $MORE $PWD; wget -qO- http://db/rows; stat -c %u /media/app.conf; touch /media/made; exit 7'`, 7)
	if want := "input\nhunter2 new 1 /etc\n12 rows\n33\n"; out != want {
		u.t.Errorf("the run printed %q, want %q", out, want)
	}
	u.expect("mezzo services", 0, "shop/db", "!shop/app")
	u.expect("mezzo ps -a -o json", 0, "shop-app-run-", "!hunter2")
	u.expect("mezzo run -q tool", 0, "^tool\n$")
	u.expect("mezzo run -q --index 7 member true", 125, "member has no such replica")
	u.expect("mezzo volumes", 0, "!shop_own")
	u.expect("mezzo up", 0, `shop/app +healthy`, "!shop/tool")
	u.expect("cd /; mezzo run -q shop/app sh -c 'echo $PASSWORD $MODE; ls /media'", 0, "^hunter2 old\napp.conf\nmade\n$")
	u.expect(". ./.env; mezzo run -q --network shop_default -v shop_data:/d:ro $IMAGE sh -c 'wget -qO- http://db/rows; find /d -type f'", 0,
		"^12 rows\n/d/rows\n$")
}

func (u *terminal) execAndLogs() {
	u.expect("mezzo exec db cat /anon/rows", 0, "^12 rows\n$") // from Docker's anonymous volume
	u.expect("script -qec 'mezzo exec db tty; mezzo run -q --no-deps app tty; mezzo exec -T db tty' /dev/null", 1,
		`(?s)/dev/pts/.*/dev/pts/.*not a tty`)
	u.expect("mezzo exec -w /missing db true", 125, `can't enter the working directory "/missing": no such file`, "!500")
	u.expect("mezzo exec -w /anon/rows db true", 125, "not a directory", "!500")
	u.expect("echo insert | mezzo exec db cat", 0, "^insert\n$")
	u.expect("echo insert | mezzo exec -T -w /data -u 7 -e A=b db sh -c 'cat; pwd; id -u; echo $A; env | grep MEZZO_EXEC'", 1,
		"^insert\n/data\n7\nb\n$")
	u.expect("mezzo exec -d db sh -c 'until test -e /tmp/go; do echo noise; sleep 0.1; done; touch /tmp/done'", 0, "^$")
	u.expect("mezzo exec db timeout 60 sh -c 'touch /tmp/go; until test -e /tmp/done; do sleep 0.1; done'", 0)

	const stamp = `20\d\d-\S+Z`
	u.expect("mezzo logs -t app db 2>&1", 0, fmt.Sprintf(`^(db.1 +\| %s db (one|two)\n){2}app.1 \| %[1]s app one\n$`, stamp))
	lines := u.expect("mezzo logs -t --no-log-prefix app db 2>&1", 0, "^"+stamp+" db ")
	third, _, _ := strings.Cut(strings.Split(lines, "\n")[2], " ")
	u.expect("mezzo logs --since "+third+" db app", 0, `^app.1 \| app one\n$`)
	follower := u.start("exec mezzo logs -f --since 1h -t --no-log-prefix app db 2>&1")
	u.Until("the follower has the earlier output", func() bool { return strings.Count(follower.Output(), "\n") == 3 })
	if !regexp.MustCompile(stamp + " app one\n").MatchString(follower.Output()) {
		u.t.Errorf("logs -f -t printed %q", follower.Output())
	}
	u.expect("mezzo ps db", 0, `shop\.db\.1`, `!shop\.app`)
	u.expect("cd /; mezzo -f $OLDPWD/compose.yaml ps -q | wc -l", 0, "^2\n$")
	u.expect("mezzo -p other stop db", 1, "no such service")
}

func (u *terminal) stopAndStart() {
	u.expect("mkdir -p a/web b/web; echo 'services: {x: {image: x, scale: 0}}' | tee a/web/compose.yaml >b/web/compose.yaml; "+
		"cd a/web; mezzo up -d && cd ../../b/web && mezzo stop", 1, "add --same-project")
	u.expect("mezzo stop db app", 0, `shop/app +stopped`, `shop/db +stopped +0/0`)
	u.expect("mezzo ps shop", 0, "!RUNNING")
	u.expect("mezzo logs app", 0, "^app one\n$")
	u.expect("MODE=new mezzo up --no-deps app", 0, `shop/app +healthy`, `shop/db +stopped`, "!not in the file")
	u.expect("mezzo start", 0, `shop/db +healthy +1/1 +1`)
	u.expect("mezzo exec app sh -c 'echo $MODE; wget -qO- http://db/rows'", 0, "^new\n12 rows\n$")
	u.expect("mezzo down -v -d", 1, "leave out -d")
	u.expect("mezzo down -v", 0, "keep their data: shop_data", "!deleted volume") // They are imported, so the project has not created them.
}
