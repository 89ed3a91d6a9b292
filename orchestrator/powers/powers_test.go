package powers

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"mezzo/access"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/wire/grant"
)

func container(t *testing.T, image, fields string) *v1.ContainerInfo {
	t.Helper()
	c := &v1.ContainerInfo{}
	if err := prototext.Unmarshal([]byte(`type: DOCKER docker { image: "upload://`+image+`" network: NONE `+fields+` }`), c); err != nil {
		t.Fatal(err)
	}
	return c
}

func volume(option string) string { return `parameters { key: "volume" value: "` + option + `" }` }

// TestCheck follows a chain of volumes from a tag to a privileged service.
func TestCheck(t *testing.T) {
	var holders []Holder
	for name, fields := range map[string]string{
		"web":    volume("inbox:/out"),
		"sorter": volume("inbox:/in") + volume("jobs:/out"), // writes to both, so the chain has a loop
		"runner": volume("jobs:/in:ro") + " privileged: true",
		"reader": volume("jobs:/in:ro") + volume("reports:/out"),
	} {
		holders = append(holders, NewHolder("shop", &v1.TaskInfo{Name: &name, Container: container(t, name, fields)}, grant.Everything()))
	}
	x, policy := NewIndex(holders), access.NewPolicy(nil)
	for _, row := range []struct {
		kind    access.InputKind
		name    string
		refused bool
	}{
		{access.TagInput, "runner:latest", true},
		{access.TagInput, "web:latest", true},
		{access.TagInput, "", true},
		{access.TagInput, "web:2", false},
		{access.TagInput, "reader:latest", false},
		{access.VolumeInput, "inbox", true},
		{access.VolumeInput, "reports", false},
		{access.SecretInput, "jobs", false},
	} {
		users := x.Using(row.kind, row.name)
		err := x.Review(policy, access.Caller{Principal: "ci", Level: access.Member}).Holders("it", users...)
		if errors.Is(err, errs.Forbidden) != row.refused {
			t.Errorf("a member changes the %s %q: %v", row.kind, row.name, err)
		}
		if err := x.Review(policy, access.Caller{Principal: "ann", Level: access.Admin}).Holders("it", users...); err != nil {
			t.Errorf("an admin changes the %s %q: %v", row.kind, row.name, err)
		}
	}
}

// TestVariables checks that a variable needs the powers of its whole project, because the next submission may give it to any service.
func TestVariables(t *testing.T) {
	runner := &v1.TaskInfo{Name: new("shop/runner"), Container: container(t, "runner", "privileged: true")}
	x := NewIndex([]Holder{NewHolder("shop", runner, grant.Everything())})
	for secret, refused := range map[string]bool{"var.shop.LD_PRELOAD": true, "var.sho.LD_PRELOAD": false, "shop.LD_PRELOAD": false} {
		err := x.CheckInputs(access.NewPolicy(nil), access.Caller{Principal: "ci", Level: access.Member}, access.SecretInput, secret)
		if errors.Is(err, errs.Forbidden) != refused {
			t.Errorf("a member changes the secret %s: %v", secret, err)
		}
	}
}

// TestTaskWithoutImage checks that the feature files is not enough to control a task whose user may be as powerful as root.
func TestTaskWithoutImage(t *testing.T) {
	rules, err := access.ParseRules([]byte(`{"use_host": [{"principals": {"values": ["ci"]}, "features": {"values": ["files", "network"]}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	policy, member := access.NewPolicy(rules), access.Caller{Principal: "ci", Level: access.Member}
	inbox := &v1.Volume{Source: &v1.Volume_Source{DockerVolume: &v1.Volume_Source_DockerVolume{Name: new("inbox")}}}
	task := &v1.TaskInfo{Command: &v1.CommandInfo{User: new("ops")}, Container: &v1.ContainerInfo{Volumes: []*v1.Volume{inbox}}}
	for g, refused := range map[*grant.Grant]bool{policy.Grant(member): false, grant.Everything(): true} {
		x := NewIndex([]Holder{NewHolder("shop", task, g)})
		if err := x.CheckInputs(policy, member, access.VolumeInput, "inbox"); errors.Is(err, errs.Forbidden) != refused {
			t.Errorf("the member changes the volume of a task with the grant %v: %v", g, err)
		}
		if h := x.Exceeding(policy.Grant(member), []string{"inbox"}); (h != nil) != refused {
			t.Errorf("the member's job writes to the volume of a task with the grant %v: %v", g, h)
		}
	}
}

// TestUnixUsersOnOneShare checks that colleagues with different Unix users can write to the same storage, whose modes keep them apart.
// A volume has no such modes.
func TestUnixUsersOnOneShare(t *testing.T) {
	const share = "shared:/mnt/lab"
	rules, err := access.ParseRules([]byte(`{"use_host": [{"principals": {"type": "ANY"}, "features": {"values": ["` + share + `"]}}]}`))
	if err != nil {
		t.Fatal(err)
	}
	policy := access.NewPolicy(rules).WithUnixUsers(map[string]string{"ann": "ann", "bob": "bob"})
	ann, bob := access.Caller{Principal: "ann", Level: access.Member}, access.Caller{Principal: "bob", Level: access.Member}
	holder := func(c access.Caller, name, fields string) Holder {
		info := container(t, name, volume(name+":/own")+fields)
		source := &v1.Volume_Source_DockerVolume{Driver: new("mezzo"), Name: new(share)}
		info.Volumes = []*v1.Volume{{Source: &v1.Volume_Source{Type: v1.Volume_Source_DOCKER_VOLUME.Enum(), DockerVolume: source}}}
		return NewHolder("lab", &v1.TaskInfo{Name: &name, Container: info}, policy.Grant(c))
	}
	ended := holder(ann, "ended", "")
	ended.Ended = "job-1"
	holders := []Holder{holder(ann, "anns", ""), holder(bob, "bobs", ""), ended}
	x := NewIndex(holders)
	if err := errors.Join(
		x.CheckInputs(policy, bob, access.VolumeInput, share, "bobs"), x.CheckInputs(policy, bob, access.TagInput, "bobs:latest"),
	); err != nil {
		t.Errorf("bob changes the share, and what only his own task uses: %v", err)
	}
	if h := x.Exceeding(policy.Grant(bob), []string{share}); h != nil || len(x.Exposed) > 0 {
		t.Errorf("bob's retry reaches %v, and ann can no longer retry %v", h, x.Exposed)
	}
	if err := x.CheckInputs(policy, bob, access.VolumeInput, share, "anns"); !errors.Is(err, errs.Forbidden) {
		t.Errorf("bob writes to the volume of ann's task: %v", err)
	}
	if x.Exceeding(policy.Grant(bob), []string{share, "anns"}) == nil {
		t.Error("bob's retry may write to the volume of ann's task")
	}
	x = NewIndex(append(holders, holder(ann, "runner", " privileged: true")))
	if err := x.CheckInputs(policy, bob, access.VolumeInput, share); !errors.Is(err, errs.Forbidden) {
		t.Errorf("bob writes to the share of a privileged task: %v", err)
	}
}

// TestCostOfManyInputs checks all volumes of a chain, as `mezzo volumes protect --all` does.
func TestCostOfManyInputs(t *testing.T) {
	const n = 300
	var holders []Holder
	var names []string
	for i := range n {
		c := container(t, "web", volume(fmt.Sprintf("v%d:/in", i))+volume(fmt.Sprintf("v%d:/out", i+1)))
		holders, names = append(holders, NewHolder("shop", &v1.TaskInfo{Container: c}, nil)), append(names, fmt.Sprint("v", i))
	}
	holders = append(holders, NewHolder("shop", &v1.TaskInfo{Container: container(t, "web", volume("last:/in")+" privileged: true")}, nil))
	x, policy, member := NewIndex(holders), access.NewPolicy(nil), access.Caller{Principal: "ci", Level: access.Member}
	cost := func(names ...string) float64 {
		return testing.AllocsPerRun(1, func() {
			if err := x.CheckInputs(policy, member, access.VolumeInput, names...); err != nil {
				t.Fatal(err)
			}
		})
	}
	if one, all := cost(names[0]), cost(names...); all > one+20*n {
		t.Errorf("one volume takes %v allocations, and all take %v", one, all)
	}
	if err := x.CheckInputs(policy, member, access.VolumeInput, append(names, "last")...); !errors.Is(err, errs.Forbidden) {
		t.Errorf("with the volume of a privileged service: %v", err)
	}
}

// TestWritten checks the ways in which a framework can write to a named volume without saying so plainly.
func TestWritten(t *testing.T) {
	seed := &v1.Volume{Mode: v1.Volume_RW.Enum(), Image: &v1.Image{}}
	for name, row := range map[string]struct {
		option  string
		volumes []*v1.Volume
		want    []string
	}{
		"read-only":                       {option: "a:/a:ro"},
		"a volume that its image fills":   {option: "new:/a:ro", want: []string{"new"}},
		"an uploaded directory":           {option: "a:/a:ro", volumes: []*v1.Volume{uploads.Bundle{}.Directory()}},
		"a host path":                     {option: "/a:/a"},
		"a name in the place of a path":   {"a:/a:ro", []*v1.Volume{{Mode: v1.Volume_RW.Enum(), HostPath: new("b")}}, []string{"b"}},
		"a bundle seeds a read-only name": {"a:/a:ro", []*v1.Volume{seed}, []string{"a"}},
	} {
		c := container(t, "x", volume(row.option))
		c.Volumes = row.volumes
		if got := Written(c, func(volume string) bool { return volume != "new" }); !slices.Equal(got, row.want) {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

// TestExposureSparesPlainJobs checks that an admin's failed job does not cost the other jobs of its volume their retry.
func TestExposureSparesPlainJobs(t *testing.T) {
	ended := func(id, fields string) Holder {
		h := NewHolder("shop", &v1.TaskInfo{Name: &id, Container: container(t, id, fields)}, grant.Everything())
		h.Ended = id
		return h
	}
	x := NewIndex([]Holder{ended("plain", volume("data:/d")), ended("repair", volume("data:/d")+" privileged: true")})
	err := x.CheckInputs(access.NewPolicy(nil), access.Caller{Principal: "ci", Level: access.Member}, access.VolumeInput, "data")
	if err != nil || len(x.Exposed) != 1 || x.Exposed["repair"] == "" {
		t.Errorf("got %v, and exposed %v; want only repair", err, x.Exposed)
	}
}
