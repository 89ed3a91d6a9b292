package security

import (
	"strings"
	"syscall"
	"testing"

	"mezzo/test/harness/netns"
)

// hostSetup gives a machine the directories of a packaged agent, and accounts that only that machine has. $0 is its disk.
const hostSetup = `
for dir in /var/lib /srv /mnt; do mount -t tmpfs -o mode=755 tmpfs $dir; done
mkdir /var/lib/mezzo /mnt/srv /mnt/data /srv/data
mount --bind "$0" /var/lib/mezzo
mount --bind /srv /mnt/srv
mount --bind /srv/data /mnt/data
echo public >/srv/data/file
echo STATE >/var/lib/mezzo/file
printf '%s\n' root:x:0:0::/:/bin/sh nobody:x:65534:65534::/:/bin/sh mezzo:x:900:900::/:/bin/sh svc:x:901:901::/:/bin/sh \
	ops:x:902:902::/:/bin/sh >/run/passwd
printf '%s\n' root:x:0: mezzo:x:900: sudo:x:27:ops >/run/group
mount --bind /run/passwd /etc/passwd
mount --bind /run/group /etc/group
install -d -o 901 /srv/master`

// TestLimitedHostPermissions tries to reach the cluster's files with the features of use_host that are not equal to root.
func TestLimitedHostPermissions(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1, AgentFlags: []string{"--shared_paths=/mnt/srv,/mnt/data"}})
		a := c.Agents[0]
		a.Daemon.Signal(syscall.SIGTERM)
		a.Daemon.Wait()
		a.Run("sh", "-ec", hostSetup, a.Disk)
		a.Run("install", n.Binary, "/srv/mezzo")
		a.Run("cp", strings.TrimPrefix(n.Busybox(), "file://"), "/var/lib/mezzo/image.tar")
		a.Disk = "/var/lib/mezzo"
		a.Start(append(c.AgentArgs, "--user_namespaces=off")...)
		ann := c.AddTeam(n.Client, "ann")
		c.Mezzo("acl", "allow", "ann", "use_host", "files", "network", "uris", "archives", "shared:/mnt/srv", "shared:/mnt/data")
		const needsRoot = "equal to root on every agent; to allow it, an admin runs: mezzo acl allow ann use_host root"
		onHost := func(user, script string) string {
			return "mezzo run -q --host-files --user " + user + " -- sh -c '" + script + "'"
		}
		ann.Succeeds(onHost("nobody", "cat /srv/data/file; touch new && test ! -e /var/lib/mezzo/file -a ! -e /var/lib/mezzo/work/meta"), "public")
		for _, user := range []string{"mezzo", "900", "ops"} {
			ann.Fails(onHost(user, "true"), needsRoot)
		}

		checkWorkingDir(a, ann)

		// A master with its own user and work_dir starts after the agent, and after a task of that user.
		ann.Succeeds("mezzo run -d --name early --host-files --user svc -- sleep 1000")
		n.Until("the task runs", func() bool { return a.Processes("^sleep 1000") != "" })
		master := []string{"setpriv", "--reuid=901", "--regid=901", "--clear-groups", "/srv/mezzo", "master", "--work_dir=/srv/master"}
		n.Expect("the master's refusal", a.Sh("timeout 60 "+strings.Join(master, " ")+" 2>&1 || true"), "a task that runs as the master's Unix user")
		ann.Succeeds("mezzo kill early")
		n.Until("the task has ended", func() bool { return a.Processes("^sleep 1000") == "" })
		late := a.Spawn(master...)
		n.Until("the master has a log", func() bool { return a.Sh("ls /srv/master/log/*.seg 2>/dev/null || true") != "" })
		ann.Fails(onHost("svc", "true"), needsRoot)
		late.Signal(syscall.SIGKILL)
		late.Wait()
		a.Kill()
		a.Start()
		ann.Fails(onHost("901", "true"), needsRoot) // the agent remembers the stopped master
		ann.Succeeds(onHost("nobody", "test ! -e /srv/master/log"))

		ann.Succeeds("mezzo run -d --name plain --host-files --user nobody -- sleep 1000")
		n.Until("a session starts", func() bool { _, ok := ann.Run("mezzo exec plain -- true"); return ok })
		ann.Fails("mezzo exec --user 901 plain -- true", needsRoot)
		c.Mezzo("run", "-d", "--team=ann", "--name=admins", "--host-files", "--user=svc", "--", "sleep", "1001")
		n.Until("the admin's task runs", func() bool { return a.Processes("^sleep 1001") != "" })
		ann.Fails("mezzo exec admins -- true", needsRoot)

		ann.Fails("mezzo run file:///var/lib/mezzo/image.tar true", "exposes /var/lib/mezzo", needsRoot)
		fetch := func(user, file string) string {
			return "mezzo run --user " + user + " --uri file://" + file + " " + n.Busybox() + " cat /mnt/mesos/sandbox/file"
		}
		ann.Succeeds(fetch("1000:1000", "/srv/data/file"), "public")
		ann.Fails(fetch("1000:1000", "/var/lib/mezzo/file"), "no such file")
		ann.Fails(fetch("root", "/srv/data/file"), needsRoot)
		ann.Succeeds("mezzo run -v /mnt/data:/data:ro "+n.Busybox()+" cat /data/file", "public")
		ann.Fails("mezzo run -v /mnt/data:/data "+n.Busybox()+" true", "mount the path read-only", needsRoot)
		ann.Fails("mezzo run -v /mnt/srv:/data:ro "+n.Busybox()+" true", "exposes /srv/master")

		// Without a user namespace, the runtime is root, and must not enter a directory for an account with a Unix user.
		c.Mezzo("user", "set", "ann", "--unix-user=nobody")
		a.Sh("mkdir -p /srv/data/closed/open; chmod 700 /srv/data/closed")
		ann.Succeeds("mezzo run -v /mnt/data:/data -w /data "+n.Busybox()+" sh -c 'id -u; cat file'", "65534", "public")
		ann.Succeeds("mezzo run -v links:/links " + n.Busybox() + " ln -s /data/closed/open /links/open")
		ann.Fails("mezzo run -v /mnt/data:/data -v links:/links -w /links/open "+n.Busybox()+" true", "permission denied")
	})
}

// checkWorkingDir checks that a task without an image, and its sessions, enter a working directory only as far as their user may, and
// create none. The runtime would do both as root.
func checkWorkingDir(a *netns.Host, ann netns.Shell) {
	a.Sh("mkdir -p /srv/closed/open '/srv/a=b c'; chmod 700 /srv/closed; ln -s /bin/pwd '/srv/a=b c/x=y'")
	const run = "mezzo run -q --host-files --user nobody "
	ann.Succeeds(run+"-w /srv -w /srv/data -e a.b=kept -- cat file /proc/self/environ", "public", "a.b=kept")
	ann.Succeeds(run+"-w '/srv/a=b c' -- ./x=y", "/srv/a=b c\n")
	ann.Succeeds(run+"-w /srv/data -- missing; test $? = 127", "missing")
	ann.Succeeds(run+"-w /srv/new -- true; test $? = 125", "cannot change directory to", "/srv/new", "No such file")
	ann.Fails(run+"-w /srv/closed/open -- true", "Permission denied")

	ann.Succeeds(run + "-d --wait=1h --name there -w /srv/data -- sleep 1002")
	ann.Succeeds("mezzo exec there pwd", "/srv/data\n")
	ann.Succeeds("mezzo exec -w /srv there pwd", "/srv\n")
	ann.Succeeds("mezzo cp there:file copy && cat copy", "public")
	ann.Fails("mezzo exec -w /srv/closed/open there true", "Permission denied")
	ann.Fails("mezzo exec -w /srv/new there true", "No such file")
	ann.Fails("mezzo exec -d -w /srv/new there true", "can't enter the working directory")
	ann.Fails("mezzo exec -d -w /srv/closed/open there true", "can't enter the working directory")
	ann.Fails("mezzo exec -d -w /srv there ./missing", "not found in task")
	ann.Succeeds("mezzo exec -d -w /srv there true")
	ann.Succeeds("mezzo kill there")
	a.Sh("test ! -e /srv/new")
}
