package pods

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// site is a closed cluster with two teams.
type site struct {
	*netns.Cluster
	t         *testing.T
	member    netns.Shell // of the team shop
	shop, lab kube
}

const (
	mergePatch = " application/merge-patch+json"
	applyPatch = " application/apply-patch+yaml"
	account    = "/var/run/secrets/kubernetes.io/serviceaccount/"
)

// pod returns the JSON of a pod that runs a script. The other arguments are further fields, each with a comma at its end.
func pod(name, script, metadata, spec, container string) string {
	return fmt.Sprintf(`{"metadata": {%s "name": %q}, "spec": {%s "restartPolicy": "Never", "containers": [{%s "name": "main",
		"image": "upload://box:1", "command": ["sh", "-c"], "args": [%q], "resources": {"requests": {"cpu": "50m", "memory": "32Mi"}}}]}}`,
		metadata, name, spec, container, script)
}

const forever = "trap 'echo stopped; exit 7' TERM; sleep 100000 & wait"

// startSite starts a cluster with one agent, and adds the team shop. Its member may mount shared:/mnt/shop, which is shared/shop in n.Dir.
func startSite(t *testing.T, n *netns.Network, o netns.Options) *site {
	o.Agents, o.AgentFlags = 1, []string{"--shared_paths=/mnt"}
	s := &site{Cluster: netns.StartCluster(n, o), t: t}
	s.member = s.AddTeam(s.Client, "shop").With("MEZZO_TEAM=shop")
	s.member.Succeeds("umask 0; mkdir -p shared/shop/in shared/shop/out; echo input > shared/shop/in/file")
	s.Agents[0].Run("mount", "--bind", n.Dir+"/shared", "/mnt")
	s.Mezzo("acl", "allow", "shop", "use_host", "shared:/mnt/shop")
	return s
}

// TestPods uses pods as Spark's cluster mode does.
func TestPods(t *testing.T) {
	testenv.Story(t)
	netns.Run(t, func(n *netns.Network) {
		s := startSite(t, n, netns.Options{MasterFlags: []string{"--account_limits=streams@team:lab=3"}})
		n.Busybox()
		s.member.Succeeds("mezzo image push busybox.tar box:1")
		// The follower outlasts the failover, and must forward each request.
		follower := netns.Without(s.Masters, s.Leader())[0]
		s.shop = fromKubeconfig(t, s.member, "--server="+follower.IP+":5050")
		s.lab = fromKubeconfig(t, s.AddTeam(s.Client, "lab"), "--token --server="+follower.IP+":5050")
		s.useFields()
		s.readLines()
		s.useClaims()
		s.deleteEarly()
		s.askForUnknownJob()
		driver, owner := s.startDriver()
		s.keepOut(driver)
		s.runExecutors(driver, owner)
		s.failOver(driver)
		s.endDriver(driver)
		s.removeTeam()
	})
}

// useFields checks what a program sees of the fields that Airflow's templates have. It logs in with a password, as a service does.
func (s *site) useFields() {
	s.member.Succeeds(`echo '{"password": "swordfish"}' | mezzo secret put db`)
	k := s.shop
	k.token, k.user, k.password = "", s.member.Name, s.member.Secret
	k.must(201, "POST configmaps", `{"metadata": {"name": "files"}, "data": {"app.cfg": "configured", "other": ""}}`)
	script := `echo $PASSWORD $(cat /keys/p) $(cat /etc/app.cfg) $NODE $(hostname) $PWD $(id -G) \
		$(stat -c %a /keys/p) $(stat -fc %T /fast);
		touch /fast/a /logs/a && ! touch /tmp/a 2>&- && test -e /etc/passwd -a ! -e /etc/other -a ! -e ` + account
	k.must(201, "POST pods", pod("fields", script, "", `"hostname": "own",
		"nodeSelector": {"kubernetes.io/hostname": "a1"}, "securityContext": {"runAsUser": 50000, "runAsGroup": 7, "fsGroup": 9},
		"volumes": [{"name": "cfg", "configMap": {"name": "files"}}, {"name": "logs"}, {"name": "fast", "emptyDir": {"medium": "Memory"}},
			{"name": "keys", "secret": {"secretName": "db", "items": [{"key": "password", "path": "p", "mode": 256}]}}],`,
		`"workingDir": "/logs", "imagePullPolicy": "Always",
		"securityContext": {"readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
		"env": [{"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}},
			{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
		"volumeMounts": [{"name": "cfg", "mountPath": "/etc/app.cfg", "subPath": "app.cfg"}, {"name": "logs", "mountPath": "/logs"},
			{"name": "fast", "mountPath": "/fast"}, {"name": "keys", "mountPath": "/keys"}],`))
	k.await(200, "pods/fields", `"terminated"`)
	k.must(200, "GET pods/fields/log", "", "swordfish swordfish configured a1 own /logs 7 9 400 tmpfs\n")
	k.must(200, "DELETE pods/fields", "", `"phase":"Succeeded"`)
	k.must(201, "POST pods", pod("slow", "sleep 99999", "", `"activeDeadlineSeconds": 1,`, ""))
	k.await(200, "pods/slow", `"phase":"Failed","reason":"DeadlineExceeded"`)
	k.must(200, "DELETE configmaps/files", "")
}

// readLines checks that each line of a log is whole, and has a timestamp of its own. Dagster Pipes loses messages otherwise.
func (s *site) readLines() {
	s.shop.must(201, "POST pods", pod("lines", `printf hal; sleep 0.1; printf 'a\nb\n' >&2; sleep 0.1; printf 'f\nend'`, "", "", ""))
	s.shop.await(200, "pods/lines", `"phase":"Succeeded"`)
	words := strings.Fields(s.shop.must(200, "GET pods/lines/log?timestamps=true", ""))
	slices.Sort(words) // the streams are two pipes, so their order is not certain
	if words = slices.Compact(words); len(words) != 8 || !slices.Equal(words[4:], []string{"a", "b", "end", "half"}) {
		s.t.Errorf("want four timestamps and four lines, got %q", words)
	}
}

// useClaims lets a driver pass on its shared storage, and checks that nobody else can mount it.
func (s *site) useClaims() {
	const claim = `{"metadata": {"name": "data"}, "spec": {"volumeName": "shared:/mnt/shop"}}`
	const volumes = `"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}],`
	const mounts = `"volumeMounts": [{"name": "v", "mountPath": "/in", "subPath": "in", "readOnly": true},
		{"name": "v", "mountPath": "/out", "subPath": "out"}],`
	s.shop.must(201, "POST persistentvolumeclaims", claim, `"phase":"Bound"`)
	s.lab.must(403, "POST persistentvolumeclaims", claim, "mezzo acl allow lab use_host shared:/mnt/shop")
	s.lab.must(403, "GET /api/v1/namespaces/shop/persistentvolumeclaims", "")
	s.lab.must(403, "GET /api/v1/namespaces/shop/events", "")
	s.lab.must(422, "POST pods", pod("thief", "true", "", volumes, mounts), `there is no claim \"data\"`)
	fromKubeconfig(s.t, s.AddUser(s.Client, "intern", "--team=shop"), "").must(403, "POST pods", pod("intern", "true", "", volumes, mounts),
		"use_host shared:/mnt/shop")

	script := "echo $(cat " + account + "token) $(cat /in/file); " + forever
	s.shop.must(201, "POST pods", pod("parent", script, "", volumes+`"serviceAccountName": "driver",`, mounts))
	driver := s.shop
	driver.token = strings.Fields(s.shop.await(200, "pods/parent/log", " input\n"))[0]
	driver.must(403, "POST pods", pod("wide", "true", "", volumes, `"volumeMounts": [{"name": "v", "mountPath": "/all"}],`),
		"only what the driver mounts")
	driver.must(201, "POST pods", pod("child", "cp /in/file /out && ! touch /in/new", "", volumes, mounts))
	driver.await(200, "pods/child/status", `"phase":"Succeeded"`)
	s.shop.must(200, "DELETE persistentvolumeclaims/data", "")
	s.member.Succeeds("cat shared/shop/out/file", "input")
}

// deleteEarly deletes a pod that waits for a GPU, and one that ignores SIGTERM.
func (s *site) deleteEarly() {
	s.shop.must(201, "POST pods", strings.Replace(pod("gpu", "true", "", "", ""), `"cpu"`, `"nvidia.com/gpu": 1, "cpu"`, 1))
	s.shop.await(200, "pods/gpu", "it waits for an agent")
	s.member.Succeeds("mezzo ps", "pod-gpu-", "WAITING")
	s.shop.must(201, "POST pods", pod("deaf", "trap '' TERM; echo deaf; sleep 99999", "", `"terminationGracePeriodSeconds": 3600,`, ""))
	s.shop.await(200, "pods/deaf/log", "deaf\n")
	s.shop.must(200, "DELETE pods", "")
	s.shop.await(404, "pods/gpu", "")
	s.shop.must(200, "GET pods/deaf", "", `"deletionGracePeriodSeconds":3600`, `"phase":"Running"`)
	s.shop.must(200, "DELETE pods/deaf?gracePeriodSeconds=0", "")
	s.shop.await(404, "pods/deaf", "")
	s.Until("both jobs have ended", func() bool { return !strings.Contains(s.member.Succeeds("mezzo ps"), "pod-") })
}

// askForUnknownJob checks the answers on which the runner relies before it repeats a submission.
func (s *site) askForUnknownJob() {
	k := s.shop
	k.server = "https://" + s.Leader().IP + ":5050"
	const request = "GET /services/one-offs?team=shop&id=none&submitted_since="
	k.must(404, request+time.Now().UTC().Format(time.RFC3339), "")
	k.must(409, request+"2020-01-01T00:00:00Z", "", "forgotten")
	k.must(400, request+"yesterday", "")
}

// startDriver creates a pod, and then its service and its config map. It returns a client with the pod's token, and the field
// that makes the pod the owner of an object.
func (s *site) startDriver() (driver kube, owner string) {
	script := `cd ` + account + `; echo "$(cat token) $(cat namespace) $KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT $IP"; cat ca.crt;
		echo "$(cat /etc/app/greeting) from $(ME) as $(id -u)" > /scratch/file; cat /scratch/file; mkdir /scratch/www;
		echo served > /scratch/www/index.html; httpd -p 7078 -h /scratch/www; ` + forever
	created := parse(s.t, s.shop.must(201, "POST pods", pod("driver", script, `"labels": {"role": "driver"},`,
		`"serviceAccountName": "driver", "securityContext": {"runAsUser": 185},
		"volumes": [{"name": "conf", "configMap": {"name": "conf"}}, {"name": "scratch", "emptyDir": {}}],`,
		`"env": [{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
			{"name": "ME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}],
		"volumeMounts": [{"name": "conf", "mountPath": "/etc/app"}, {"name": "scratch", "mountPath": "/scratch"}],`)))
	owner = `"ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "driver", "uid": "` + created.text("metadata.uid") + `"}],`
	s.shop.await(200, "pods/driver", "it waits for the config map conf")
	service := `"spec": {"clusterIP": "None", "selector": {"role": "driver"}}}`
	s.shop.must(201, "PATCH services/driver-svc"+applyPatch, `{"metadata": {`+owner+`"name": "driver-svc"}, `+service)
	s.shop.must(201, "PATCH configmaps/conf"+applyPatch, `{"metadata": {`+owner+`"name": "conf"}, "data": {"greeting": "hello"}}`)
	running := parse(s.t, s.shop.await(200, "pods/driver", `"phase":"Running"`))
	s.shop.must(422, "POST services", `{"metadata": {"name": "late"}, `+service, "create the service first")

	first, rest, _ := strings.Cut(s.shop.await(200, "pods/driver/log", "hello from driver as 185"), "\n")
	words := strings.Fields(first)
	if want := []string{"shop", "leader.mesos:5050/kubernetes", running.text("status.podIP")}; !slices.Equal(words[1:], want) {
		s.t.Fatalf("the driver sees %q, want %q", words[1:], want)
	}
	driver = kube{t: s.t, server: s.shop.server, namespace: words[1], token: words[0], tls: trusting([]byte(rest))}
	driver.tls.ServerName = "leader.mesos"
	return driver, owner
}

// keepOut checks what other teams, strangers and the driver's token can't do.
func (s *site) keepOut(driver kube) {
	const ofShop = " /api/v1/namespaces/shop/"
	stranger, forger := s.lab, s.lab
	stranger.token, forger.token = "", driver.token[:len(driver.token)-1]+"0"
	for status, clients := range map[int][]kube{403: {s.lab}, 401: {stranger, forger}} {
		for _, k := range clients {
			for _, request := range []string{"GET pods", "GET pods?watch=1", "GET pods/driver/log", "GET configmaps/conf", "DELETE pods"} {
				k.must(status, strings.Replace(request, " ", ofShop, 1), "")
			}
			k.must(status, "POST"+ofShop+"pods", pod("intruder", "true", "", "", ""))
		}
	}
	s.lab.must(200, "GET pods", "", `"items":[]`)
	fromKubeconfig(s.t, s.Leader().Shell(), "--team=shop").must(200, "GET pods/driver", "") // root on a master has no stored login
	config := netns.Without(s.Masters, s.Leader())[0].Shell().Succeeds("mezzo context kubeconfig --team=shop")
	if !strings.Contains(config, `"https://`+s.Leader().IP+":5050/") {
		s.t.Errorf("root on a follower gets a kubeconfig that does not name the leader:\n%s", config)
	}
	for range 3 {
		s.lab.watch("pods?watch=true")
	}
	s.lab.must(429, "GET pods?watch=true", "", "streams")

	s.Mezzo("team", "join", "lab", "shop") // the driver's creator may now use both namespaces
	s.shop.await(200, "/api/v1/namespaces/lab/pods", "")
	driver.must(403, "GET /api/v1/namespaces/lab/pods", "", "only for its own namespace")
	elsewhere := driver
	elsewhere.server = "https://" + s.Leader().IP + ":5050"
	for _, path := range []string{"/state", "/services?team=shop", "/whoami", "/login/agent?host=a1", "/kubernetes/../state"} {
		if status, text := elsewhere.try("GET "+path, ""); status != 401 && status != 404 {
			s.t.Errorf("with the driver's token, %s has the status %d: %s", path, status, text)
		}
	}
	archive := strings.Replace(pod("archive", "true", "", "", ""), "upload://box:1", s.Busybox(), 1)
	s.shop.must(403, "POST pods", archive, "use_host")
	driver.must(403, "POST pods", archive, "a driver can't")
	s.shop.must(422, "POST pods", pod("host", "true", "", `"hostPID": true,`, `"securityContext": {"privileged": true},`),
		"spec.hostPID", "spec.containers[0].securityContext.privileged")
	s.shop.must(404, "GET /apis/apps/v1/namespaces/shop/deployments", "", "deployments is not supported")
	s.shop.must(422, "POST pods", pod("typo", "true", "", "", `"workinDir": "/",`), "did you mean workingDir?")
	s.shop.must(400, "POST pods", pod("number", "true", "", "", `"workingDir": 1,`), "spec.containers.0.workingDir: want text in quotes")
	s.shop.must(200, "GET /api/v1/namespaces/shop", "", "Active")
	s.lab.must(403, "GET /api/v1/namespaces/shop", "")
	s.shop.must(200, "GET pods application/json;as=Table;v=v1;g=meta.k8s.io", "", `"1/1","Running"`)
}

// runExecutors lets the driver start a pod that calls it by its service's name, and one that keeps running.
func (s *site) runExecutors(driver kube, owner string) {
	w := driver.watch("pods?watch=true&labelSelector=role%3Dexecutor")
	labels := owner + `"labels": {"role": "executor"},`
	script := "test -e " + account + "token || until wget -qO- driver-svc.shop.svc:7078 2>&-; do sleep 0.1; done; seq 3; exit 3"
	driver.must(201, "POST pods", pod("short", script, labels, `"serviceAccountName": "driver",`, ""))
	driver.await(200, "pods/short", `"exitCode":3`)
	s.member.Succeeds("mezzo ps -a && mezzo logs short", "pod-short-", "served")
	for query, want := range map[string]string{
		"tailLines=2": "2\n3\n", "tailLines=0": "", "limitBytes=3&container=main": "ser", "follow=true&tailLines=1&sinceSeconds=9999": "3\n",
		"sinceTime=2999-01-01T00:00:00Z": "", "timestamps=true&limitBytes=2": "20",
	} {
		if got := driver.must(200, "GET pods/short/log?"+query, ""); got != want {
			s.t.Errorf("the log with %s is %q, want %q", query, got, want)
		}
	}
	driver.must(200, "DELETE pods/short", "")
	w.await("DELETED short")
	got := w.events("metadata.name", "status.phase")
	if got[0] != "ADDED short Pending" || !slices.Equal(got[len(got)-2:], []string{"MODIFIED short Failed", "DELETED short Failed"}) {
		s.t.Errorf("the watch got %q", got)
	}
	driver.must(201, "POST pods", pod("long", "echo started; "+forever, labels, "", ""))
	driver.must(400, "GET pods/long/log?previous=true", "", "previous")
	driver.await(200, "pods/long", `"phase":"Running"`)
	driver.await(200, "pods/long/log", "started")
}

// failOver checks that a watch on a new leader gets the changes that it has missed under the old one.
func (s *site) failOver(driver kube) {
	driver.must(201, "POST pods", pod("missed", "true", `"labels": {"role": "executor"},`, "", ""))
	driver.await(200, "pods/missed", `"phase":"Succeeded"`)
	version := parse(s.t, driver.must(200, "GET pods", "")).text("metadata.resourceVersion")
	driver.must(200, "DELETE pods/missed", "")
	driver.must(200, "PATCH pods/long"+mergePatch, `{"metadata": {"labels": {"role": "idle"}}}`)
	late := pod("late", "true", "", `"volumes": [{"name": "v", "configMap": {"name": "late"}}],`,
		`"volumeMounts": [{"name": "v", "mountPath": "/v"}],`)
	leaver := fromKubeconfig(s.t, s.AddUser(s.Client, "leaver", "--team=shop"), "")
	leaver.must(201, "POST pods", late)
	s.Mezzo("user", "rm", "leaver")
	s.Leader().Kill()
	driver.await(200, "pods/long", `"phase":"Running"`)
	w := driver.watch("pods?watch=true&labelSelector=role%3Dexecutor&resourceVersion=" + version)
	driver.must(200, "PATCH pods/long"+mergePatch, `{"metadata": {"labels": {"role": "executor"}}}`)
	w.await("ADDED long")
	if got, want := w.events("metadata.name")[:3], []string{"DELETED missed", "DELETED long", "ADDED long"}; !slices.Equal(got, want) {
		s.t.Errorf("the watch got %q, want %q", got, want)
	}
	// A pod starts with its creator's permissions, also under a new leader, and not with those of the request that completes it.
	driver.must(201, "POST configmaps", `{"metadata": {"name": "late"}}`)
	driver.await(200, "pods/late", `"phase":"Failed","reason":"Refused"`)
	driver.must(200, "DELETE pods/late", "")
	driver.must(200, "DELETE configmaps/late", "")
	if running := s.Agents[0].Processes("^sleep 100000"); strings.Count(running, "sleep") != 2 {
		s.t.Errorf("want one process of the driver, and one of its pod: %s", running)
	}
}

// endDriver checks that the token ends with its pod, and that deleting the pod deletes all objects that the pod owns.
func (s *site) endDriver(driver kube) {
	own, w := driver.watch("pods?watch=true"), s.shop.watch("pods?watch=true&fieldSelector=metadata.name%3Dlong")
	s.shop.await(200, "pods/long/log", "started") // the agent must have reached the new leader
	log := s.shop.watch("pods/long/log?follow=true")
	s.member.Succeeds("mezzo kill driver")
	s.shop.await(200, "pods/driver", `"phase":"Failed"`)
	driver.must(401, "GET pods", "")
	s.Until("the driver's watch has ended", own.hasEnded)

	s.shop.must(200, "DELETE pods/driver", "")
	w.await("DELETED long")
	if got := w.events("status.containerStatuses.0.state.terminated.exitCode"); got[len(got)-1] != "DELETED 7" {
		s.t.Errorf("the pod has not ended by SIGTERM: %q", got)
	}
	s.Until("the log has ended", log.hasEnded)
	if got := log.lines.String(); got != "started\nstopped\n" {
		s.t.Errorf("the log is %q", got)
	}
	for _, resource := range []string{"pods", "services", "configmaps"} {
		s.shop.await(200, resource, `"items":[]`)
	}
}

// removeTeam checks that a new team gets nothing of an earlier one with its name.
func (s *site) removeTeam() {
	s.lab.must(201, "POST configmaps", `{"metadata": {"name": "private"}}`)
	s.Mezzo("team", "leave", "lab", "lab")
	s.Mezzo("team", "leave", "lab", "shop")
	s.Mezzo("team", "rm", "lab")
	s.Mezzo("team", "add", "lab", "--reuse")
	next := fromKubeconfig(s.t, s.AddUser(s.Client, "next", "--team=lab"), "")
	next.must(200, "GET configmaps", "", `"items":[]`)
}
