package launch

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/grant"
	"mezzo/containerizer"
)

// TestCacheKey checks that two jobs share a cache only if whoever may control one may control the other.
func TestCacheKey(t *testing.T) {
	key := func(network, container, granted string) string {
		task := Task{Info: &v1.TaskInfo{}, Grant: &grant.Grant{}}
		info := `name: "" task_id { value: "t" } agent_id { value: "a" } labels { labels { key: "` + labels.OneOff + `" value: "true" } }
			container { type: DOCKER docker { image: "x" network: ` + network + ` } ` + container + `}`
		if err := prototext.Unmarshal([]byte(info), task.Info); err != nil {
			t.Fatal(err)
		}
		if err := prototext.Unmarshal([]byte(granted), task.Grant); err != nil {
			t.Fatal(err)
		}
		return (&Plan{Spec: containerizer.Spec{Image: "x", Directory: "sha256:0"}}).cacheKeyOf(task)
	}
	volume := func(mode, source string) string {
		return `volumes { container_path: "/v" mode: ` + mode + " " + source + " }"
	}
	const named, path = `source { type: DOCKER_VOLUME docker_volume { name: "data" } }`, `host_path: "/mnt"`
	const ann, admin = `users { caller: "ann" others_allowed: true }`, `users { caller: "admin" others_allowed: true } host { others_allowed: true }`
	plain := key("NONE", "", ann)
	inline := key("NONE", volume("RO", `source { type: SECRET secret { type: VALUE value { data: "x" } } }`), ann)
	for _, same := range []string{inline, key("NONE", "", admin), key("NONE", volume("RO", named), ann+` unix_user: "ann"`)} {
		if same != plain || same == "" {
			t.Errorf("the ordinary jobs of a team have the keys %s and %s", plain, same)
		}
	}
	if a, b := key("HOST", "", admin), key("HOST", "", ann+` unix_user: "ann" host { allowed: "network" }`); a != b {
		t.Errorf("permissions that the jobs don't use give them the keys %s and %s", a, b)
	}
	seen := map[string]bool{plain: true}
	for i, other := range []string{
		key("HOST", "", admin),
		key("NONE", volume("RO", path), admin),
		key("NONE", volume("RO", path), ann+` unix_user: "ann"`),
		key("NONE", volume("RO", path), ann+` unix_user: "bob"`),
		key("NONE", volume("RW", named), ann), // a privileged service may run what is in the volume
		key("NONE", volume("RO", `source { type: SECRET secret { type: REFERENCE reference { name: "key" } } }`), ann),
		key("NONE", "", `users { others_allowed: true denied { objects: "root" } }`),
	} {
		if seen[other] {
			t.Errorf("job %d shares the cache %s", i, other)
		}
		seen[other] = true
	}
}
