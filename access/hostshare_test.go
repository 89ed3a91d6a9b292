package access_test

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"mezzo/access"
	v1 "mezzo/api/mesos/v1"
)

// The agent mounts what the type of a source says, whatever other fields the source has.
func TestHostPathThatLooksLikeSharedStorage(t *testing.T) {
	container := &v1.ContainerInfo{}
	if err := prototext.Unmarshal([]byte(`type: DOCKER docker { image: "busybox" } volumes { container_path: "/host" mode: RW
		source { type: HOST_PATH host_path { path: "/" } docker_volume { driver: "mezzo" name: "data" } } }`), container); err != nil {
		t.Fatal(err)
	}
	needs := access.HostUse("nobody", nil, container)
	if !slices.ContainsFunc(needs, func(n access.Need) bool { return n.Object.Value == access.HostPaths }) {
		t.Errorf("the container needs %v, want the permission for paths of the host", needs)
	}
}
