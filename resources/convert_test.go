package resources

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
)

// volume returns a persistent volume with the given ID on disk, which is in the text form. The
// change functions may modify the message before it is converted.
func volume(t *testing.T, disk, id string, change ...func(*v1.Resource)) Resources {
	t.Helper()
	r := mustParse(t, disk).Proto()[0]
	r.Disk = &v1.Resource_DiskInfo{
		Persistence: &v1.Resource_DiskInfo_Persistence{Id: proto.String(id), Principal: proto.String("p")},
		Volume:      &v1.Volume{ContainerPath: proto.String("data"), Mode: v1.Volume_RW.Enum()},
	}
	for _, f := range change {
		f(r)
	}
	out, err := FromProto([]*v1.Resource{r})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func mustParse(t *testing.T, text string) Resources {
	t.Helper()
	r, err := Parse(text, "")
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// containerPath returns an option for volume that sets the mount path.
func containerPath(p string) func(*v1.Resource) {
	return func(r *v1.Resource) { r.Disk.Volume.ContainerPath = &p }
}

// sharedVolume is an option for volume that makes it shared.
func sharedVolume(r *v1.Resource) { r.Shared = &v1.Resource_SharedInfo{} }

// TestConversions checks that each operation produces the expected Conversion or rejects its input,
// and that Apply succeeds only on resources that contain From. In the text form, "cpus(r,p)@r:1" is
// one CPU that principal p dynamically reserved to role r, and that is allocated to r.
func TestConversions(t *testing.T) {
	parse := func(s string) Resources { return mustParse(t, s) }
	volume10 := volume(t, "disk(r,p)@r:10", "id")
	for _, c := range []struct {
		name     string
		convert  func() (Conversion, error)
		from, to Resources // the expected conversion, if wantErr is empty
		wantErr  string    // a substring of the expected error
	}{
		{"reserve", func() (Conversion, error) {
			return Reserve(parse("cpus(r,p)@r:1;ports(r,p)@r:[1-5]"), Resources{})
		}, parse("cpus@r:1;ports@r:[1-5]"), parse("cpus(r,p)@r:1;ports(r,p)@r:[1-5]"), ""},
		{"refine", func() (Conversion, error) {
			return Reserve(parse("cpus(r)(r/s,p)@r/s:1"), Resources{})
		}, parse("cpus(r)@r/s:1"), parse("cpus(r)(r/s,p)@r/s:1"), ""},
		{"move a reservation", func() (Conversion, error) {
			return Reserve(parse("cpus(s,p):1"), parse("cpus(r,q):1"))
		}, parse("cpus(r,q):1"), parse("cpus(s,p):1"), ""},
		{"reserve from a source of another size", func() (Conversion, error) {
			return Reserve(parse("cpus(s,p):1"), parse("cpus(r,q):2"))
		}, Resources{}, Resources{}, "not the same apart from reservations"},
		{"reserve from a static reservation", func() (Conversion, error) {
			return Reserve(parse("cpus(s,p):1"), parse("cpus(r):1"))
		}, Resources{}, Resources{}, "agent's flags"},
		{"drop a static reservation below a dynamic one", func() (Conversion, error) {
			return Reserve(parse("cpus(s,p):1"), parse("cpus(r)(r/s,p):1"))
		}, Resources{}, Resources{}, "agent's flags"},
		{"add a static reservation below a dynamic one", func() (Conversion, error) {
			return Reserve(parse("cpus(r)(r/s,p):1"), parse("cpus:1"))
		}, Resources{}, Resources{}, "agent's flags"},
		{"move a reservation within a static one", func() (Conversion, error) {
			return Reserve(parse("cpus(r)(r/t,p):1"), parse("cpus(r)(r/s,p):1"))
		}, parse("cpus(r)(r/s,p):1"), parse("cpus(r)(r/t,p):1"), ""},
		{"reserve statically", func() (Conversion, error) {
			return Reserve(parse("cpus(r):1"), Resources{})
		}, Resources{}, Resources{}, "not dynamically"},
		{"reserve nothing", func() (Conversion, error) {
			return Reserve(Resources{}, Resources{})
		}, Resources{}, Resources{}, "list of resources is empty"},
		{"reserve revocable", func() (Conversion, error) {
			return Reserve(parse("cpus(r,p){REV}:1"), Resources{})
		}, Resources{}, Resources{}, "revocable"},
		{"reserve a volume", func() (Conversion, error) {
			return Reserve(volume10, Resources{})
		}, Resources{}, Resources{}, "persistent volume"},
		{"unreserve", func() (Conversion, error) {
			return Unreserve(parse("mem(r,p)@r:64"))
		}, parse("mem(r,p)@r:64"), parse("mem@r:64"), ""},
		{"unreserve unreserved resources", func() (Conversion, error) {
			return Unreserve(parse("mem@r:64"))
		}, Resources{}, Resources{}, "not dynamically"},
		{"create", func() (Conversion, error) {
			return Create(volume10)
		}, parse("disk(r,p)@r:10"), volume10, ""},
		{"create shared", func() (Conversion, error) {
			return Create(volume(t, "disk(r,p)@r:10", "id", sharedVolume))
		}, parse("disk(r,p)@r:10"), volume(t, "disk(r,p)@r:10", "id", sharedVolume), ""},
		{"create on statically reserved disk", func() (Conversion, error) {
			return Create(volume(t, "disk(r):10", "id"))
		}, parse("disk(r):10"), volume(t, "disk(r):10", "id"), ""},
		{"create on unreserved disk", func() (Conversion, error) {
			return Create(volume(t, "disk:10", "id"))
		}, Resources{}, Resources{}, "must be on reserved"},
		{"create outside the sandbox", func() (Conversion, error) {
			return Create(volume(t, "disk(r,p):10", "id", containerPath("a/../../b")))
		}, Resources{}, Resources{}, "not below"},
		{"create at an absolute path", func() (Conversion, error) {
			return Create(volume(t, "disk(r,p):10", "id", containerPath("/etc")))
		}, Resources{}, Resources{}, "not below"},
		{"create with a path as id", func() (Conversion, error) {
			return Create(volume(t, "disk(r,p):10", "a/b"))
		}, Resources{}, Resources{}, "name of a directory"},
		{"create with .. as id", func() (Conversion, error) {
			return Create(volume(t, "disk(r,p):10", ".."))
		}, Resources{}, Resources{}, "name of a directory"},
		{"create with a host path", func() (Conversion, error) {
			return Create(volume(t, "disk(r,p):10", "id", func(r *v1.Resource) { r.Disk.Volume.HostPath = proto.String("/etc") }))
		}, Resources{}, Resources{}, "must not set host_path"},
		{"create with a duplicate id", func() (Conversion, error) {
			return Create(volume10.Add(volume(t, "disk(r,p)@r:20", "id")))
		}, Resources{}, Resources{}, "twice"},
		{"create without persistence", func() (Conversion, error) {
			return Create(parse("disk(r,p):10"))
		}, Resources{}, Resources{}, "not a persistent volume"},
		{"destroy", func() (Conversion, error) {
			return Destroy(volume10)
		}, volume10, parse("disk(r,p)@r:10"), ""},
		{"grow", func() (Conversion, error) {
			return Grow(volume10, parse("disk(r,p)@r:5"))
		}, volume10.Add(parse("disk(r,p)@r:5")), volume(t, "disk(r,p)@r:15", "id"), ""},
		{"grow by another role's disk", func() (Conversion, error) {
			return Grow(volume10, parse("disk(s,p)@r:5"))
		}, Resources{}, Resources{}, "cannot be added"},
		{"grow by nothing", func() (Conversion, error) {
			return Grow(volume10, Resources{})
		}, Resources{}, Resources{}, "cannot be added"},
		{"grow a shared volume", func() (Conversion, error) {
			return Grow(volume(t, "disk(r,p)@r:10", "id", sharedVolume), parse("disk(r,p)@r:5"))
		}, Resources{}, Resources{}, "shared"},
		{"shrink", func() (Conversion, error) {
			return Shrink(volume10, 4000)
		}, volume10, volume(t, "disk(r,p)@r:6", "id").Add(parse("disk(r,p)@r:4")), ""},
		{"shrink to nothing", func() (Conversion, error) {
			return Shrink(volume10, 10000)
		}, Resources{}, Resources{}, "cannot be taken"},
	} {
		got, err := c.convert()
		if c.wantErr != "" {
			if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("%s: got %v, want %q", c.name, err, c.wantErr)
			}
			continue
		}
		if err != nil || !got.From.Equal(c.from) || !got.To.Equal(c.to) {
			t.Errorf("%s: got error %v, To %v, From %v; want To %v, From %v", c.name, err, got.To, got.From, c.to, c.from)
		}
		rest := parse("gpus:1;disk:3")
		after, err := got.Apply(rest.Add(got.From))
		if err != nil || !after.Equal(rest.Add(got.To)) {
			t.Errorf("%s: Apply = %v, %v; want From replaced by To", c.name, after, err)
		}
		if _, err := got.Apply(rest); !errors.Is(err, errs.Conflict) {
			t.Errorf("%s: Apply to resources without From: got %v, want errs.Conflict", c.name, err)
		}
	}
}
