package containerizer

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/google/go-cmp/cmp"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
)

// TestArgv checks that argv combines the Spec's command with the image's by Mesos's rules. If the
// Spec has a Value, the image is ignored. Otherwise ENTRYPOINT runs, with Args or else CMD as its
// arguments. Without an ENTRYPOINT, the first word of CMD is the program.
func TestArgv(t *testing.T) {
	none := &ocispec.ImageConfig{}
	cmd := &ocispec.ImageConfig{Cmd: []string{"cmd0", "cmd1"}}
	entry := &ocispec.ImageConfig{Entrypoint: []string{"entry0", "entry1"}}
	both := &ocispec.ImageConfig{Entrypoint: entry.Entrypoint, Cmd: cmd.Cmd}
	for _, tt := range []struct {
		name string
		s    Spec
		c    *ocispec.ImageConfig
		want string // empty if an error is expected
	}{
		{"nothing", Spec{}, none, ""},
		{"cmd", Spec{}, cmd, "cmd0 cmd1"},
		{"entry", Spec{}, entry, "entry0 entry1"},
		{"both", Spec{}, both, "entry0 entry1 cmd0 cmd1"},
		{"args, nothing", Spec{Args: []string{"a", "b"}}, none, ""},
		{"args, cmd", Spec{Args: []string{"a", "b"}}, cmd, "cmd0 a b"},
		{"args, entry", Spec{Args: []string{"a", "b"}}, entry, "entry0 entry1 a b"},
		{"args, both", Spec{Args: []string{"a", "b"}}, both, "entry0 entry1 a b"},
		{"value", Spec{Value: "v"}, both, "v"},
		{"value, args", Spec{Value: "v", Args: []string{"a", "b"}}, both, "v b"}, // Args[0] is the program's name and is dropped
		{"shell", Spec{Shell: true, Value: "v w", Args: []string{"a"}}, both, "/bin/sh -c v w"},
		{"a NUL", Spec{}, &ocispec.ImageConfig{Cmd: []string{"a\x00"}}, ""},
	} {
		got, err := argv(&tt.s, tt.c)
		if tt.want == "" {
			if !errors.Is(err, errs.Invalid) {
				t.Errorf("%s: got %q, %v; want class %v", tt.name, got, err, errs.Invalid)
			}
		} else if err != nil || strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
	// Containers share an image's configuration, so argv must not append to its slices in place.
	backing := []string{"entry0", "spare"}
	if _, err := argv(&Spec{Args: []string{"a"}}, &ocispec.ImageConfig{Entrypoint: backing[:1]}); err != nil || backing[1] != "spare" {
		t.Errorf("argv wrote to the array behind the image's Entrypoint: %q, %v", backing, err)
	}
}

// TestEnviron checks that later definitions of a variable win, and that malformed entries in the
// image are skipped.
func TestEnviron(t *testing.T) {
	got := environ(&Spec{Env: []string{"B=spec", "D=", "B=last"}},
		&ocispec.ImageConfig{Env: []string{"PATH=/bin", "A=a=b", "B=image", "noequals", "=x", "C=\x00"}}, "/home")
	want := []string{"PATH=/bin", "HOME=/home", "A=a=b", "B=last", "D="}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// TestWorkingDir checks the precedence of working directories (Spec, image, sandbox), and that an
// unsafe directory in the image is rejected. An empty want means that an error is expected.
func TestWorkingDir(t *testing.T) {
	for _, tt := range []struct {
		spec, image string // working directories in the Spec and in the image
		ref         string // Spec.Image; empty for a container without an image
		want        string
	}{
		{"", "", "busybox", SandboxPath}, // where the sandbox is mounted in the image
		{"", "/image", "busybox", "/image"},
		{"/spec", "/image", "busybox", "/spec"},
		{"", "", "", "/sandbox"}, // the sandbox's path on the host
		{"", "relative", "busybox", ""},
		{"", "/proc/self/fd/8", "busybox", ""},
		{"", "/x/../proc/self/fd/8/", "busybox", ""},
		{"", "//dev", "busybox", ""},
	} {
		got, err := workingDir(&Spec{
			WorkingDir: tt.spec, Image: tt.ref, Sandbox: "/sandbox",
		}, &ocispec.ImageConfig{WorkingDir: tt.image})
		if wantErr := tt.want == ""; (err != nil) != wantErr {
			t.Errorf("%+v: got %q, %v; want an error = %t", tt, got, err, wantErr)
		}
		if err == nil && got != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

// TestFindAccount checks that users and groups are resolved by name and number, and that unknown
// names, malformed values and out-of-range IDs are rejected.
func TestFindAccount(t *testing.T) {
	// The IDs of "big" overflow 32 bits, and the UID of "none" is the reserved value 2^32-1.
	const passwd = "root:x:0:0:root:/root:/bin/sh\napp:x:1000:100:app:/home/app:/bin/sh\nbig:x:4294967296:0::/:\nnone:x:4294967295:0::/:\n"
	const group = "root:x:0:\nusers:x:100:\nextra:x:2000:app,other\nbig:x:4294967297:\n"
	for name, want := range map[string]account{
		"app":       {User: specs.User{UID: 1000, GID: 100, AdditionalGids: []uint32{2000}}, home: "/home/app"},
		"1000":      {User: specs.User{UID: 1000, GID: 100, AdditionalGids: []uint32{2000}}, home: "/home/app"},
		"1000:5":    {User: specs.User{UID: 1000, GID: 5}, home: "/home/app"}, // naming a group drops the supplementary ones
		"app:users": {User: specs.User{UID: 1000, GID: 100}, home: "/home/app"},
		"77":        {User: specs.User{UID: 77}, home: "/"},
		"77:78":     {User: specs.User{UID: 77, GID: 78}, home: "/"},
	} {
		got, err := findAccount(name, []byte(passwd), []byte(group))
		if d := cmp.Diff(want, got, cmp.AllowUnexported(account{})); err != nil || d != "" {
			t.Errorf("%s: %v (-want +got):\n%s", name, err, d)
		}
	}
	for _, name := range []string{
		"nobody", "big", "none", "app:big", "app:nogroup", "4294967296", "99999999999999999999", "-1", ":", "app:",
		":users", "0:0:0",
	} {
		if got, err := findAccount(name, []byte(passwd), []byte(group)); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: got %+v, %v; want class %v", name, got, err, errs.Invalid)
		}
	}
}

// TestWithGroups checks that withGroups adds groups without duplicates and rejects invalid ones.
func TestWithGroups(t *testing.T) {
	const group = "users:x:100:\nextra:x:2000:app\n"
	acct, err := account{
		User: specs.User{UID: 1000, AdditionalGids: []uint32{2000}},
	}.withGroups([]string{"998", "users", "extra"}, []byte(group))
	// The existing group comes first, followed by the new ones in numeric order.
	if want := []uint32{2000, 100, 998}; err != nil || !slices.Equal(acct.AdditionalGids, want) {
		t.Errorf("groups %v, %v; want %v", acct.AdditionalGids, err, want)
	}
	for _, wrong := range []string{"nogroup", "-1", "4294967296"} {
		if _, err := superuser.withGroups([]string{wrong}, []byte(group)); !errors.Is(err, errs.Invalid) {
			t.Errorf("group %q: %v, want class %v", wrong, err, errs.Invalid)
		}
	}
}

// FuzzFindAccount checks that findAccount never panics and fails only with errs.Invalid.
func FuzzFindAccount(f *testing.F) {
	f.Add("app", []byte("app:x:1000:100:app:/home/app:/bin/sh\n"), []byte("g:x:1:app\n"))
	f.Add("0:g", []byte(":::::\n\n#"), []byte("g:x:4294967295:\n"))
	f.Add("a:b:c", []byte("a"), []byte(""))
	f.Fuzz(func(t *testing.T, name string, passwd, group []byte) {
		if _, err := findAccount(name, passwd, group); err != nil && !errors.Is(err, errs.Invalid) {
			t.Fatalf("got %v; want class errs.Invalid", err)
		}
	})
}

// TestValidate checks that Spec.validate rejects each kind of invalid value. Every case breaks one
// field of a valid Spec, whose environment variable has exactly the maximum length.
func TestValidate(t *testing.T) {
	good := func() Spec {
		return Spec{
			ID: "c-1", Image: "busybox", Sandbox: "/sandbox",
			Env:    []string{"A=" + strings.Repeat("b", 128<<10-3)}, // 128 KiB with "A=" and the final NUL
			Mounts: []Mount{{Source: "/data", Target: "/data"}},
		}
	}
	ok := good()
	if err := ok.validate([]string{"/hidden"}); err != nil {
		t.Fatal(err)
	}
	for name, edit := range map[string]func(*Spec){
		"no id":        func(s *Spec) { s.ID = "" },
		"id is a path": func(s *Spec) { s.ID = "../x" },
		"long id": func(s *Spec) {
			s.ID = ids.ContainerID(strings.Repeat("x", 81)) // containerd allows 76 characters
		},
		"bad reference":           func(s *Spec) { s.Image = "a b" },
		"relative sandbox":        func(s *Spec) { s.Sandbox = "x" },
		"unclean sandbox":         func(s *Spec) { s.Sandbox = "/x/../y" },
		"hidden sandbox":          func(s *Spec) { s.Sandbox = "/hidden/x" },
		"shell without command":   func(s *Spec) { s.Shell = true },
		"nothing to run":          func(s *Spec) { s.Image = "" },
		"NUL in value":            func(s *Spec) { s.Value = "a\x00" },
		"NUL in args":             func(s *Spec) { s.Args = []string{"\x00"} },
		"long value":              func(s *Spec) { s.Value = strings.Repeat("x", 128<<10) },
		"long word":               func(s *Spec) { s.Args = []string{strings.Repeat("x", 128<<10)} },
		"long variable":           func(s *Spec) { s.Env = []string{"A=" + strings.Repeat("x", 128<<10-2)} },
		"environment without =":   func(s *Spec) { s.Env = []string{"A"} },
		"environment without key": func(s *Spec) { s.Env = []string{"=A"} },
		"relative working dir":    func(s *Spec) { s.WorkingDir = "x" },
		"working dir in proc":     func(s *Spec) { s.WorkingDir = "/proc/1/cwd" },
		"mount over proc":         func(s *Spec) { s.Mounts[0].Target = "/proc" },
		"mount in sys":            func(s *Spec) { s.Mounts[0].Target = "/sys/fs" },
		"mount over dev":          func(s *Spec) { s.Mounts[0].Target = "/dev/null" },
		"mount over root":         func(s *Spec) { s.Mounts[0].Target = "/" },
		"relative target":         func(s *Spec) { s.Mounts[0].Target = "x" },
		"unclean target":          func(s *Spec) { s.Mounts[0].Target = "/x/../proc" },
		"relative source":         func(s *Spec) { s.Mounts[0].Source = "x" },
		"hidden source":           func(s *Spec) { s.Mounts[0].Source = "/hidden" },
		"source in hidden":        func(s *Spec) { s.Mounts[0].Source = "/hidden/x.sock" },
	} {
		s := good()
		edit(&s)
		if err := s.validate([]string{"/hidden"}); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: got %v; want class %v", name, err, errs.Invalid)
		}
	}
}

// specOf opens the mount sources of s and returns its OCI spec. The spec expects the nth volume to
// be prepared in the staging directory, as /staging/n. hidden lists the host directories that no
// container may see.
func specOf(ctx context.Context, s *Spec, c *ocispec.ImageConfig, acct account, hidden []string) (*specs.Spec, error) {
	real, opened, err := openSources(s, hidden, nil)
	if err != nil {
		return nil, err
	}
	defer opened.close()
	return newSpec(ctx, real, opened, "/staging", c, acct, hidden)
}

// TestNewSpec checks the generated OCI spec without running a container: its network namespace,
// masked paths, volume mount, host name and cgroup path.
func TestNewSpec(t *testing.T) {
	ctx := namespaces.WithNamespace(t.Context(), "mezzo")
	s := Spec{
		ID: "c1", Image: "busybox", Value: "true", Sandbox: t.TempDir(), Hostname: "box",
		Mounts: []Mount{{Source: "/", Target: "/host", ReadOnly: true}},
	}
	got, err := specOf(ctx, &s, &ocispec.ImageConfig{}, superuser, []string{"/run/secret"})
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range got.Linux.Namespaces {
		if n.Type == specs.NetworkNamespace {
			t.Error("the spec has a network namespace; want the host's network")
		}
	}
	// The host's root is mounted at /host, so the hidden /run/secret must be masked there.
	var masked bool
	for _, p := range got.Linux.MaskedPaths {
		masked = masked || p == "/host/run/secret"
	}
	if !masked {
		t.Errorf("masked paths are %q; want /host/run/secret included", got.Linux.MaskedPaths)
	}
	// The volume is the last mount. The runtime takes it from the staging directory, where it is
	// already read-only, so the options lack "ro".
	last := got.Mounts[len(got.Mounts)-1]
	if d := cmp.Diff(specs.Mount{
		Destination: "/host", Type: "bind", Source: "/staging/0", Options: []string{"rbind", "rprivate"},
	}, last); d != "" {
		t.Errorf("mount (-want +got):\n%s", d)
	}
	if got.Hostname != "box" || got.Linux.CgroupsPath != "/mezzo/c1" {
		t.Errorf("host name %q, cgroup %q", got.Hostname, got.Linux.CgroupsPath)
	}
}

// TestHiddenBehindLinks checks that a hidden directory stays hidden when the mount source, or the
// configured hidden path itself, contains a symlink.
func TestHiddenBehindLinks(t *testing.T) {
	dir := t.TempDir()
	secret, link := filepath.Join(dir, "run", "secret"), filepath.Join(dir, "link")
	if err := os.MkdirAll(secret, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("run", link); err != nil {
		t.Fatal(err)
	}
	ctx := namespaces.WithNamespace(t.Context(), "mezzo")
	for _, hidden := range []string{secret, link + "/secret"} {
		hidden := withSymlinkTargets([]string{hidden})
		s := Spec{ID: "c1", Image: "busybox", Value: "true", Sandbox: dir, Mounts: []Mount{{Source: link + "/secret", Target: "/m"}}}
		if _, err := specOf(ctx, &s, &ocispec.ImageConfig{}, superuser, hidden); !errors.Is(err, errs.Invalid) {
			t.Errorf("%q: mounting the hidden directory: got %v; want class %v", hidden, err, errs.Invalid)
		}
		s.Mounts[0].Source = link
		got, err := specOf(ctx, &s, &ocispec.ImageConfig{}, superuser, hidden)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Contains(got.Linux.MaskedPaths, "/m/secret") {
			t.Errorf("%q: mounting its parent masks %q; want /m/secret included", hidden, got.Linux.MaskedPaths)
		}
	}
}

// TestExplainRuntime checks that the errors of runc and crun are translated to the right class and text.
func TestExplainRuntime(t *testing.T) {
	const prefix = "failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: "
	for text, want := range map[string]struct {
		class error
		text  string
	}{
		`exec: "foo": executable file not found in $PATH: unknown`:   {errs.NotFound, `command "foo" is not in the container's PATH`},
		`exec: "foo": stat foo: no such file or directory: unknown`:  {errs.NotFound, `command "foo" is not in the container`},
		`exec: "foo": permission denied: unknown`:                    {errs.Invalid, `command "foo" exists but cannot be run`},
		`exec: "foo": is a directory: unknown`:                       {errs.Invalid, `command "foo" exists but cannot be run`},
		"executable file `foo` not found in $PATH: No such file":     {errs.NotFound, `command "foo" is not in the container's PATH`},
		"open executable: Permission denied":                         {errs.Invalid, `command "foo" exists but cannot be run`},
		`mkdir /x: no space left on device`:                          {errs.Exhausted, "container storage is full"},
		`error mounting "/x": no such file or directory`:             {nil, "create process"},
		`exec: "other": executable file not found in $PATH: unknown`: {nil, "create process"},
	} {
		err := explainRuntime(errors.New(prefix+text), "foo")
		if want.class != nil && !errors.Is(err, want.class) {
			t.Errorf("%s: got %v; want class %v", text, err, want.class)
		}
		if !strings.Contains(err.Error(), want.text) {
			t.Errorf("%s: got %v; want it to contain %q", text, err, want.text)
		}
	}
}
