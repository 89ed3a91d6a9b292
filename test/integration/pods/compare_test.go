package pods

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// TestSameAnswers gives the same calls to mezzo and to kube-apiserver, and compares the answers. It then uses kubectl as
// docs/guides/pods.md does.
func TestSameAnswers(t *testing.T) {
	testenv.Long(t)
	programs := filepath.Dir(testenv.Conda(t, "kube-apiserver", "kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd"))
	netns.Run(t, func(n *netns.Network) {
		member := startSite(t, n, netns.Options{Masters: 1}).member.With("PATH=" + programs + ":/usr/bin:/bin")
		theirs, ours := startKubernetes(t, n, programs), fromKubeconfig(t, member, "")
		var watches [2][]*watch
		for i, k := range []kube{theirs, ours} {
			for _, query := range []string{"configmaps?", "configmaps?labelSelector=app%3Da&", "pods?labelSelector=role%3Dexecutor&"} {
				watches[i] = append(watches[i], k.watch(query+"watch=True&resourceVersion=0"))
			}
		}
		for _, call := range slices.Concat(configMapCalls(), podCalls(), serviceCalls(), lastCalls()) {
			compare(t, theirs, ours, call[0], call[1])
		}
		for i, want := range watches[0] {
			got := watches[1][i]
			want.await("ADDED last")
			got.await("ADDED last")
			paths := []string{"metadata.name", "metadata.labels", "data", "metadata.deletionGracePeriodSeconds"}
			if a, b := changes(want.events(paths...)), changes(got.events(paths...)); !slices.Equal(a, b) {
				t.Errorf("watch %d: Kubernetes has sent\n%s\nand mezzo\n%s", i, strings.Join(a, "\n"), strings.Join(b, "\n"))
			}
		}
		useKubectl(t, n, member)
	})
}

// changes leaves out what only mezzo's scheduler causes. It drops each MODIFIED event that shows nothing new about its object,
// or that a DELETED event with the same state follows.
func changes(events []string) (all []string) {
	last := map[string]string{}
	for i, event := range events {
		kind, state, _ := strings.Cut(event, " ")
		name, _, _ := strings.Cut(state, " ")
		if kind != "MODIFIED" || last[name] != state && !slices.Contains(events[i:], "DELETED "+state) {
			all = append(all, event)
		}
		last[name] = state
	}
	return all
}

// startKubernetes starts etcd and kube-apiserver, and returns a client for the namespace shop.
func startKubernetes(t *testing.T, n *netns.Network, programs string) kube {
	dir := filepath.Join(n.Dir, "kubernetes")
	n.Client.Spawn(programs+"/etcd", "--data-dir="+dir+"/etcd", "--listen-client-urls=http://127.0.0.1:2379",
		"--advertise-client-urls=http://127.0.0.1:2379", "--listen-peer-urls=http://127.0.0.1:2380")
	key := dir + "/apiserver.key" // it creates this one for TLS
	server := n.Client.Spawn(programs+"/kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--cert-dir="+dir, "--secure-port=6443",
		"--advertise-address="+netns.ObserverIP, "--token-auth-file="+n.Write("kubernetes/tokens", "secret,test,1,system:masters\n"),
		"--service-account-issuer=https://test", "--service-account-key-file="+key, "--service-account-signing-key-file="+key,
		"--service-cluster-ip-range=10.0.0.0/24", "--disable-admission-plugins=ServiceAccount")
	k := kube{t: t, server: "https://127.0.0.1:6443", namespace: "shop", token: "secret", tls: &tls.Config{InsecureSkipVerify: true}}
	n.Until("kube-apiserver is ready", func() bool {
		if server.Ended() {
			t.Fatalf("kube-apiserver has ended: %s", server.Output())
		}
		status, _ := k.try("GET /readyz", "")
		return status == 200
	})
	k.must(201, "POST /api/v1/namespaces", `{"metadata": {"name": "shop"}}`)
	return k
}

// compare makes a call to both servers. $UID and $VERSION in its body stand for those of the object in its path.
func compare(t *testing.T, theirs, ours kube, request, body string) {
	t.Helper()
	var statuses [2]int
	var answers [2]value
	for i, k := range []kube{theirs, ours} {
		own := body
		if strings.Contains(body, "$UID") || strings.Contains(body, "$VERSION") {
			now := parse(t, k.must(200, "GET "+strings.Fields(request)[1], ""))
			own = strings.NewReplacer("$UID", now.text("metadata.uid"), "$VERSION", now.text("metadata.resourceVersion")).Replace(body)
		}
		status, text := k.try(request, own)
		statuses[i], answers[i] = status, parse(t, text)
	}
	found := differences("", answers[0].any, answers[1].any)
	if statuses[0] != statuses[1] || len(found) > 0 {
		t.Errorf("%s %.200s\n  Kubernetes: %d %.700v\n  mezzo: %d %.700v\n  %s", request, body,
			statuses[0], answers[0].text("message"), statuses[1], answers[1].text("message"), strings.Join(found, "\n  "))
	}
}

var (
	// Both servers must have these fields or lack them, but the values may differ.
	ownValues = strings.Fields("uid resourceVersion creationTimestamp deletionTimestamp message")
	// These fields are not compared. Only mezzo has a scheduler here, and the servers word their reasons differently.
	ignored = strings.Fields("conditions causes")
	// mezzo may lack these fields. Most are defaults for features that mezzo does not support.
	optional = strings.Fields(`managedFields generation qosClass dnsPolicy schedulerName securityContext enableServiceLinks priority
		preemptionPolicy tolerations terminationMessagePath terminationMessagePolicy defaultMode protocol targetPort clusterIPs
		ipFamilies ipFamilyPolicy sessionAffinity internalTrafficPolicy loadBalancer`)
)

// differences returns the paths at which mezzo's answer differs from Kubernetes's.
func differences(path string, theirs, ours any) (all []string) {
	name := path[strings.LastIndexByte(path, '.')+1:]
	isOfItem := strings.HasPrefix(path, ".items.") && strings.Count(path, ".") == 3
	a, isObject := theirs.(map[string]any)
	b, _ := ours.(map[string]any)
	listA, isList := theirs.([]any)
	listB, _ := ours.([]any)
	switch {
	case slices.Contains(ignored, name), ours == nil && slices.Contains(optional, name):
	case slices.Contains(ownValues, name) && (theirs == nil) == (ours == nil):
	case isOfItem && theirs == nil && (name == "kind" || name == "apiVersion"): // mezzo repeats them in each item
	case isObject:
		for key := range a {
			all = append(all, differences(path+"."+key, a[key], b[key])...)
		}
		for key := range b {
			if _, both := a[key]; !both {
				all = append(all, differences(path+"."+key, nil, b[key])...)
			}
		}
	case isList && ours != nil && len(listA) == len(listB):
		for i := range listA {
			all = append(all, differences(fmt.Sprint(path, ".", i), listA[i], listB[i])...)
		}
	case !reflect.DeepEqual(theirs, ours):
		all = append(all, fmt.Sprintf("%s: Kubernetes has %.100v, and mezzo %.100v", path, theirs, ours))
	}
	return all
}

const (
	strategicPatch = " application/strategic-merge-patch+json"
	jsonPatch      = " application/json-patch+json"
)

// A call is a request, as for kube.open, and its body.
type call = [2]string

func configMapCalls() []call {
	calls := []call{
		{"GET configmaps"}, {"GET configmaps/a"}, {"DELETE configmaps/a"},
		{"PATCH configmaps/a" + mergePatch, `{}`}, {"PUT configmaps/a", `{"metadata": {"name": "a"}}`},
		{"POST configmaps?dryRun=All", `{"metadata": {"name": "a"}}`},
		{"POST configmaps", `{"metadata": {"name": "a", "labels": {"app": "a", "n": "1"}}, "data": {"k": "v"}, "binaryData": {"b": "AAE="}}`},
		{"POST configmaps", `{"metadata": {"name": "a"}}`},
		{"POST configmaps", `{"metadata": {"name": "b.c", "labels": {"app": "b", "x.io/y": ""}}, "immutable": true, "data": {"k": "v"}}`},
		{"PATCH configmaps/c?fieldManager=test&force=true" + applyPatch, `{"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "c"}}`},
		{"PATCH configmaps/c?fieldManager=test&force=true" + applyPatch,
			`{"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "c"}, "data": {"k": "v"}}`},
		{"POST configmaps", `{"metadata": {"name": "Upper"}}`}, {"POST configmaps", `{"metadata": {}}`},
		{"POST configmaps", `{"metadata": {"name": "d", "namespace": "other"}}`},
		{"POST configmaps", `{"metadata": {"name": "d", "labels": {"a": "-"}}}`},
		{"POST configmaps", `{"metadata": {"name": "d", "labels": {"a/b/c": ""}}}`},
		{"POST configmaps", `{"metadata": {"name": "d", "labels": {"a": 1}}}`},
		{"POST configmaps", `{"metadata": {"name": "d"}, "data": {"../x": ""}}`},
		{"POST configmaps", `{"metadata": {"name": "d"}, "data": {"k": ""}, "binaryData": {"k": ""}}`},
		{"POST configmaps", `{"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "d"}}`}, {"POST configmaps", `{`},
		{"POST configmaps text/plain", `{}`},
		{"GET configmaps application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"},
	}
	for _, selector := range []string{
		"app%3Da", "app%3D%3Da", "app!%3Da", "app", "!app", "app+in+(b,a)", "app+notin+(a,+z)", "app,n%3D1", "app+in+(a,b),!n", "x.io/y%3D",
		"+app+%3D+a", "app+in+(a", "app%3Da%3Db", "app+is+(a)", "!app%3Da", "a,,b",
	} {
		calls = append(calls, call{"GET configmaps?labelSelector=" + selector})
	}
	return append(calls, []call{
		{"GET configmaps?fieldSelector=metadata.name!%3Da"}, {"GET configmaps?fieldSelector=status.phase%3DRunning"},
		{"PATCH configmaps/a" + mergePatch, `{"metadata": {"labels": {"app": "b", "n": null}, "annotations": {"a": "<&>"}}}`},
		{"PATCH configmaps/a" + strategicPatch, `{"metadata": {"labels": {"app": "a"}}, "data": {"l": "w"}}`},
		{"PATCH configmaps/a" + strategicPatch, `{"data": {"l": "w"}}`},
		{"PATCH configmaps/a" + jsonPatch,
			`[{"op": "add", "path": "/metadata/labels/x.io~1y", "value": "1"}, {"op": "remove", "path": "/data/k"}]`},
		{"PATCH configmaps/a" + jsonPatch, `[{"op": "test", "path": "/data/l", "value": "other"}]`},
		{"PATCH configmaps/a" + jsonPatch, `{}`}, {"PATCH configmaps/a" + mergePatch, `[]`}, {"PATCH configmaps/a", `{}`},
		{"PATCH configmaps/a" + mergePatch, `{"metadata": {"resourceVersion": "1"}, "data": {"l": "x"}}`},
		{"PATCH configmaps/a" + mergePatch, `{"metadata": {"name": "other"}}`},
		{"PATCH configmaps/b.c" + mergePatch, `{"data": {"k": "other"}}`},
		{"PATCH configmaps/b.c" + mergePatch, `{"metadata": {"labels": {"n": "2"}}}`},
		{"PUT configmaps/a", `{"metadata": {"name": "a", "resourceVersion": "1"}}`},
		{"PUT configmaps/a", `{"metadata": {"name": "a", "resourceVersion": "$VERSION", "labels": {"app": "a"}}, "data": {"m": "1"}}`},
		{"DELETE configmaps/a", `{"preconditions": {"uid": "other"}}`}, {"DELETE configmaps/a", `{"dryRun": ["All"]}`},
		{"DELETE configmaps/a", `{"preconditions": {"uid": "$UID"}, "propagationPolicy": "Background"}`},
		{"DELETE configmaps?labelSelector=app"}, {"GET configmaps"},
	}...)
}

// executor is like a pod of Spark. It waits for its config map, so neither server starts it.
const executor = `{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "NAME", "labels": {"role": "executor"}, "annotations": {}},
	"spec": {"restartPolicy": "Never", "hostname": "h", "nodeSelector": {}, "imagePullSecrets": [], "serviceAccount": "default",
	"volumes": [{"name": "conf", "configMap": {"name": "missing", "items": [{"key": "k", "path": "k", "mode": 420}]}},
		{"name": "dir", "emptyDir": {}}],
	"containers": [{"name": "main", "image": "spark:4", "args": ["executor"], "ports": [{"name": "p", "containerPort": 7079}],
		"env": [{"name": "IP", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "status.podIP"}}}],
		"resources": {"requests": {"cpu": 1}, "limits": {"memory": "896Mi", "nvidia.com/gpu": "1"}},
		"securityContext": {"allowPrivilegeEscalation": false}, "resizePolicy": [{"resourceName": "cpu", "restartPolicy": "NotRequired"}],
		"volumeMounts": [{"name": "conf", "mountPath": "/conf"}, {"name": "dir", "mountPath": "/dir"}]}]}}`

func podCalls() []call {
	create := func(name string, replacements ...string) call {
		return call{"POST pods", strings.NewReplacer(append(replacements, "NAME", name)...).Replace(executor)}
	}
	owner := func(n string) string {
		return `{"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "Pod", "name": "a", "uid": "` + n + `"}]}}`
	}
	return []call{
		create("a"), create("a"), create("b", "spark:4", "registry:5000/spark"), create("c", "spark:4", "spark:latest"), {"GET pods/a"},
		create("bad", `"896Mi"`, `"-1"`), create("bad", `"896Mi"`, `"much"`), create("bad", `"limits": {`, `"limits": {"cpu": "500m", `),
		create("bad", `"spark:4"`, `""`), create("bad", `"main"`, `"Main"`), create("bad", `"h"`, `"a.b"`),
		create("bad", `"dir", "emptyDir"`, `"other", "emptyDir"`), create("bad", `"/dir"`, `"/conf"`),
		create("bad", `"path": "k"`, `"path": "../k"`), create("bad", "status.podIP", "status.other"), create("bad", "420", "512"),
		{"GET pods?fieldSelector=status.phase%3DPending,metadata.name!%3Db"}, {"GET pods?fieldSelector=status.phase!%3DPending"},
		{"GET pods/a/status"}, {"GET pods/none/status"}, {"GET events?fieldSelector=involvedObject.name%3Da"}, {"GET events/a"},
		{"GET pods/none/log"}, {"GET pods/a/log?container=other"},
		{"PATCH pods/a" + strategicPatch, `{"kind": "Pod", "apiVersion": "v1", "metadata": {"labels": {"inactive": "true"}}}`},
		{"PATCH pods/a" + strategicPatch, `{"status": {"phase": "Succeeded"}}`},
		{"PATCH pods/a" + strategicPatch, owner("$UID")}, {"PATCH pods/a" + strategicPatch, owner("second")},
		{"PATCH pods/a" + mergePatch, `{"spec": {"hostname": "other"}}`},
		{"PATCH pods/b" + mergePatch, `{"metadata": {"labels": {"role": null}}}`},
		{"DELETE pods/a", `{"kind": "DeleteOptions", "apiVersion": "v1", "gracePeriodSeconds": 5}`}, {"GET pods/a"},
		{"DELETE pods?labelSelector=role+in+(executor)&fieldSelector=status.phase%3DPending"}, {"GET pods"},
		{"GET persistentvolumeclaims"}, {"DELETE persistentvolumeclaims?labelSelector=a%3Db"},
	}
}

func serviceCalls() []call {
	const spec = `"spec": {"clusterIP": "None", "selector": {"role": "driver"}, "ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack",
		"ports": [{"name": "rpc", "port": 7078, "targetPort": 7078, "appProtocol": "grpc"}], "publishNotReadyAddresses": true}}`
	return []call{
		{"PATCH services/s?fieldManager=test" + applyPatch, `{"kind": "Service", "apiVersion": "v1", "metadata": {"name": "s"}, ` + spec},
		{"POST services", `{"metadata": {"name": "a.b"}, ` + spec}, {"POST services", `{"metadata": {"name": "t"}, ` + spec},
		{"GET services"}, {"DELETE services/s"}, {"DELETE services"}, {"GET services/t"},
	}
}

// lastCalls cause a final event on each watch. A watch that has received this event has received all earlier ones.
func lastCalls() []call {
	return []call{
		{"POST configmaps", `{"metadata": {"name": "last", "labels": {"app": "a"}}}`},
		{"POST pods", strings.Replace(executor, "NAME", "last", 1)},
	}
}

func useKubectl(t *testing.T, n *netns.Network, member netns.Shell) {
	n.Busybox()
	member.Succeeds("mezzo image push busybox.tar box:1 && mezzo context kubeconfig > mezzo.kubeconfig")
	member = member.With("KUBECONFIG=mezzo.kubeconfig")
	const upload = `[{"op": "replace", "path": "/spec/containers/0/image", "value": "upload://box:1"}]` // --image refuses that name
	member.Succeeds("kubectl run hello --image=box --restart=Never --override-type=json --overrides='" + upload + "' -- echo hello, world")
	member.Succeeds("kubectl wait pod/hello --for=jsonpath={.status.phase}=Succeeded --timeout=3m")
	member.Succeeds("kubectl logs hello", "hello, world")
	n.Expect("the log", member.Succeeds("kubectl logs hello --timestamps --since=1h --tail=1"), `^\d{4}-\S+Z hello, world$`)
	member.Succeeds("kubectl get all && kubectl get po,cm,svc,pvc,ev && kubectl events --for pod/hello", "hello")
	member.Succeeds("kubectl get po hello --subresource=status && kubectl describe po hello", "Completed", "Events:")
	member.Succeeds("kubectl label pod hello a=b && kubectl get pods -l a=b", "hello", "Completed")
	member.Succeeds("kubectl delete pod hello", "deleted")
	member.Fails("kubectl logs hello", `pods "hello" not found`)
	member.Succeeds("kubectl create configmap c --from-literal=a=b --dry-run=client -o json | kubectl apply -f -", "created")
	member.Fails("kubectl get deployments", "deployments")
	file := n.Write("pod.json", `{"apiVersion": "v1", "kind": "Pod", `+pod("file", "true", "", `"hostNetwork": true,`, "")[1:])
	member.Fails("kubectl apply -f "+file, "spec.hostNetwork")
	job := n.Write("job.yaml", "{apiVersion: batch/v1, kind: Job, metadata: {name: j}}")
	member.Fails("kubectl apply -f "+job, `no matches for kind "Job" in version "batch/v1"`)

	example := testenv.Example(t, "../../../docs/guides/pods.md", "claim.yaml", "busybox", "upload://box:1\n      stdin: false")
	apply := "kubectl apply -f " + n.Write("claim.yaml", example)
	member.Succeeds(apply+" && "+apply, "pod/writer created", "pod/writer unchanged", "data unchanged")
	member.Succeeds("kubectl wait pod/writer --for=jsonpath={.status.phase}=Succeeded --timeout=3m && cat shared/shop/result", "kept")
	member.Succeeds("kubectl get pvc && kubectl describe pvc data && kubectl delete pvc data", "Bound    shared:/mnt/shop", "writer")
}
