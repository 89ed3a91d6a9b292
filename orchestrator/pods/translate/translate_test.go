package translate

import (
	"fmt"
	"strings"
	"testing"
	"time"

	api "mezzo/api/mezzo/services"
	"mezzo/orchestrator/pods/object"
)

// translate returns the JSON of a pod's job followed by what it waits for, or else the refusal. The arguments are further fields.
func translate(spec, container string) string {
	text := fmt.Sprintf(`{"metadata": {"name": "p", "namespace": "shop", "labels": {"app": "x"}}, "spec": {"restartPolicy": "Never",
		"containers": [{"name": "c", "image": "i:1" %s}] %s}}`, container, spec)
	pod, err := object.Decode(object.Pod, []byte(text))
	if err == nil {
		err = pod.Check()
	}
	if err != nil {
		return err.Error()
	}
	maps := map[string]*object.Object{
		"conf":  {Data: map[string]string{"a": "1", "b": ""}},
		"large": {Data: map[string]string{"a": strings.Repeat("x", 60<<10)}},
	}
	claims := map[string]object.Binding{"data": {Share: "nfs:h:/x"}, "fixed": {Share: "shared:/y", ReadOnly: true}}
	sub, missing, err := Job(pod, Context{Claims: claims, ConfigMap: func(name string) *object.Object { return maps[name] }})
	if err != nil {
		return err.Error()
	}
	if _, problems := sub.Job.AsService(func(string) bool { return false }); len(problems) > 0 {
		return fmt.Sprint("the job is invalid: ", problems)
	}
	return string(object.Encode(sub.Job)) + missing
}

// The expected values follow Kubernetes's reference for Pod v1, and the tables of docs/guides/pods.md.
func TestJob(t *testing.T) {
	const mount = `, "volumeMounts": [{"name": "v", "mountPath": "/m/"`
	volume := func(source string) string { return `, "volumes": [{"name": "v", ` + source + `}]` }
	doubling := `{"name": "A", "value": "xx"}` + strings.Repeat(`, {"name": "A", "value": "$(A)$(A)"}`, 60)
	copies := strings.Repeat(`{"name": "A", "valueFrom": {"configMapKeyRef": {"name": "large", "key": "a"}}},`, 20)
	for _, c := range [][3]string{
		{"", `, "resources": {"requests": {"cpu": "0.25"}, "limits": {"cpu": 2, "memory": "1G", "nvidia.com/gpu": 2}}`,
			`"size":{"cpu_milli":250,"cpu_limit_milli":2000,"mem_mb":954,"mem_limit_mb":954,"scalars":{"gpus":2}}`},
		{"", `, "resources": {"requests": {"memory": "1.5Gi", "ephemeral-storage": "12e6"}}`, `"mem_mb":1536,"disk_mb":12`},
		{"", `, "resources": {"requests": {"memory": "1e999999999"}}`, "is not a quantity"},
		{"", `, "resources": {"requests": {"hugepages-2Mi": "1"}}`, "requests[hugepages-2Mi]: mezzo supports"},
		{"", `, "command": ["$(A)"], "args": ["$$(A) $(B) $(C) $(A"], "env": [{"name": "B", "value": "$(A)"}, {"name": "A", "value": "0"},
			{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['app']"}}}]`,
			`"entrypoint":["x"],"command":["$(A) $(A) $(C) $(A"],"env":[{"name":"A","value":"x"},{"name":"B","value":"$(A)"}]`},
		{"", `, "env": [` + doubling + `]`, "more than 512 KiB"},
		{"", `, "env": [` + copies + `{"name": "B"}]`, "more than 512 KiB"},
		{"", `, "args": ["$(S)"], "env": [{"name": "S", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}}]`, "$(S) is known only"},
		{"", `, "env": [{"name": "S", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}}]`, `"secret":{"name":"s","key":"k"}`},
		{"", `, "env": [{"name": "S", "valueFrom": {"secretKeyRef": {"name": "team:ops/s", "key": "k"}}}]`, "secretKeyRef.name"},
		{"", `, "env": [{"name": "S", "valueFrom": {"configMapKeyRef": {"name": "conf", "key": "z"}}}]`, "the key z in the config map conf"},
		{volume(`"configMap": {"name": "conf"}`), mount + `}]`,
			`[{"target":"/m/a","secret":{"value":"MQ=="},"access":{"mode":420}},{"target":"/m/b","secret":{},`},
		{volume(`"configMap": {"name": "conf"}`), mount + `, "subPath": "a"}]`,
			`[{"target":"/m","secret":{"value":"MQ=="},"access":{"mode":420}}]`},
		{volume(`"configMap": {"name": "conf"}`), mount + `, "subPath": "z"}]`, `the volume has no "z"`},
		{volume(`"configMap": {"name": "none"}`), mount + `}]`, "}the config map none"},
		{volume(`"secret": {"secretName": "s", "defaultMode": 256, "items": [{"key": "k", "path": "d/f"}]}`), mount + `}]`,
			`{"target":"/m/d/f","secret":{"name":"s","key":"k"},"access":{"mode":256}}`},
		{volume(`"emptyDir": {"medium": "Memory"}`), mount + `}]`, `{"key":"tmpfs","value":"/m:exec,mode=1777"}`},
		{volume(`"persistentVolumeClaim": {"claimName": "data"}`), mount + `, "subPath": "./a/"}]`,
			`{"kind":"share","source":"nfs:h:/x","subpath":"a","target":"/m"}`},
		{volume(`"persistentVolumeClaim": {"claimName": "data"}`), mount + `, "subPath": "../a"}]`, "not a clean relative path"},
		{volume(`"persistentVolumeClaim": {"claimName": "data", "readOnly": true}`), mount + `}]`, `"target":"/m","read_only":true`},
		{volume(`"persistentVolumeClaim": {"claimName": "fixed"}`), mount + `}]`, `"target":"/m","read_only":true`},
		{`, "hostNetwork": false, "priority": 0, "subdomain": ""`, `, "terminationMessagePolicy": "File", "tty": null`, `"name":"p"`},
		{`, "hostNetwork": true`, "", `spec.hostNetwork: mezzo supports only "false"`},
		{"", `, "terminationMessagePolicy": "FallbackToLogsOnError"`, `terminationMessagePolicy: mezzo supports only "File"`},
		{volume(`"hostPath": {"path": "/"}`), "", "spec.volumes[0].hostPath: mezzo does not support"},
		{volume(`"downwardAPI": {}`), mount + `}]`, "spec.volumes[0].downwardAPI: mezzo does not support"},
		{`, "securityContext": {"runAsUser": 1, "runAsGroup": 2, "fsGroup": 3}`, `, "securityContext": {"runAsUser": 4}`,
			`{"key":"user","value":"4:2"},{"key":"group-add","value":"3"}`},
		{`, "securityContext": {"runAsNonRoot": true}`, "", "runAsNonRoot: set runAsUser"},
		{`, "nodeSelector": {"kubernetes.io/os": "linux", "kubernetes.io/hostname": "a1"}`, "",
			`"constraints":[{"field":"@hostname","operator":"==","value":"a1"}]`},
		{`, "restartPolicy": "Always"`, "", "spec.restartPolicy"},
		{`, "serviceAccountName": "spark"`, "", "spec.serviceAccountName"},
		{`, "initContainers": [{}], "tolerations": [], "affinity": null`, "", `invalid: spec.initContainers: mezzo does not support this field`},
		{`, "clusterIP": "None"`, "", "spec.clusterIP: mezzo does not support"},
		{`, "HOSTNAME": "a"`, "", "spec.HOSTNAME: mezzo does not support"},
		{`, "volumes": [` + strings.Repeat("{},", 3000) + `{}]`, "", "2000 in one list"},
	} {
		if got := translate(c[0], c[1]); !strings.Contains(got, c[2]) {
			t.Errorf("%.200s %.200s:\n got %.1000s\nwant %s", c[0], c[1], got, c[2])
		}
	}
}

func TestStatus(t *testing.T) {
	pod, at := &object.Object{}, time.Unix(1, 0)
	pod.Spec.Containers = []object.Container{{}}
	for want, job := range map[string]api.OneOff{
		`Pending {"waiting":{"reason":"ContainerCreating"`: {State: "starting"},
		`Running {"running"`:  {State: "killing", Started: at},
		`Unknown {"waiting"`:  {State: "unreachable", Started: at},
		`Unknown {"waiting":`: {State: "unknown", Started: at},
		`Succeeded {"terminated":{"exitCode":0,"reason":"Comple`: {State: "finished", Ended: at},
		`Failed {"terminated":{"exitCode":137,"reason":"OOMKill`: {State: "failed", Reason: "container_limitation_memory", Ended: at},
		`Failed {"terminated":{"exitCode":137,"reason":"Contain`: {State: "gone", Ended: at},
		`Failed {"terminated":{"exitCode":0,"reason":"Error"`:    {State: "killed", ExitCode: new(0), Ended: at},
	} {
		s := Status(pod, &job)
		got := s.Phase + " " + string(object.Encode(s.Containers[0].State))
		if !strings.HasPrefix(got, want) || s.Containers[0].Ready != (s.Phase == object.Running) {
			t.Errorf("%s: got %s, want %s", job.State, got, want)
		}
	}
}
