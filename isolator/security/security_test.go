//go:build linux

package security_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/pkg/cap"
	"github.com/google/go-cmp/cmp"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"mezzo/api/errs"
	"mezzo/isolator"
	"mezzo/isolator/isolatortest"
	"mezzo/isolator/security"
)

// TestContract checks that the isolator passes the conformance suite.
func TestContract(t *testing.T) {
	isolatortest.Run(t, func(*testing.T) isolator.Isolator { return security.New(security.Profiles{}) })
}

// mustPrepare applies the isolator to s and returns s.
func mustPrepare(t *testing.T, c isolator.Container, s *specs.Spec) *specs.Spec {
	t.Helper()
	if err := security.New(security.Profiles{}).Prepare(t.Context(), c, s); err != nil {
		t.Fatal(err)
	}
	return s
}

// wantOpenFileLimit returns the expected RLIMIT_NOFILE, which is the default capped at this
// process's hard limit.
func wantOpenFileLimit(t *testing.T) specs.POSIXRlimit {
	t.Helper()
	var processLimit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &processLimit); err != nil {
		t.Fatal(err)
	}
	return specs.POSIXRlimit{Type: "RLIMIT_NOFILE", Soft: min(65536, processLimit.Max), Hard: min(524288, processLimit.Max)}
}

// ownCapabilities returns the capabilities of this process, sorted. An unprivileged user has none.
func ownCapabilities(t *testing.T) []string {
	t.Helper()
	own, err := cap.Current()
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(slices.Values(own))
}

// TestDefaults checks the restrictions applied to a container without security options.
func TestDefaults(t *testing.T) {
	s := mustPrepare(t, isolatortest.Container("c"), isolatortest.Spec())
	if s.Version != "1.0.2" { // deliberately old, because older versions of crun reject newer specs
		t.Errorf("OCI version: got %q, want 1.0.2", s.Version)
	}
	p := s.Process
	if !p.NoNewPrivileges {
		t.Error("new privileges are allowed")
	}
	if p.OOMScoreAdj == nil || *p.OOMScoreAdj != 0 {
		t.Errorf("oom_score_adj: got %v, want 0", p.OOMScoreAdj)
	}
	want := []specs.POSIXRlimit{wantOpenFileLimit(t)}
	if d := cmp.Diff(want, p.Rlimits); d != "" {
		t.Errorf("rlimits (-want +got):\n%s", d)
	}
	var kinds []specs.LinuxNamespaceType
	for _, n := range s.Linux.Namespaces {
		kinds = append(kinds, n.Type)
	}
	if d := cmp.Diff([]specs.LinuxNamespaceType{"pid", "ipc", "uts", "mount", "cgroup"}, kinds); d != "" {
		t.Errorf("namespaces (-want +got):\n%s", d)
	}
	if !slices.Contains(s.Linux.MaskedPaths, "/proc/kcore") || !slices.Contains(s.Linux.ReadonlyPaths, "/proc/sys") {
		t.Errorf("masked %q, read-only %q; want /proc/kcore masked and /proc/sys read-only", s.Linux.MaskedPaths, s.Linux.ReadonlyPaths)
	}
}

// TestCapabilities checks that the default and requested capabilities replace those in the spec, and
// that unknown names are rejected.
func TestCapabilities(t *testing.T) {
	base := []string{
		"CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID", "CAP_KILL",
		"CAP_NET_BIND_SERVICE", "CAP_SETGID", "CAP_SETPCAP", "CAP_SETUID", "CAP_SYS_CHROOT",
	}
	tests := []struct {
		name  string
		added []string
		want  []string
		err   error
	}{
		{"default", nil, base, nil},
		{"more", []string{"CAP_SYS_TIME", "CAP_KILL"}, append(slices.Clone(base), "CAP_SYS_TIME"), nil},
		{"unknown", []string{"CAP_EVERYTHING"}, nil, errs.Invalid},
		{"without prefix", []string{"NET_ADMIN"}, nil, errs.Invalid},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := isolatortest.Spec()
			s.Process.Capabilities = &specs.LinuxCapabilities{
				Bounding: []string{"CAP_SYS_ADMIN"}, Inheritable: []string{"CAP_SYS_ADMIN"}, Ambient: []string{"CAP_SYS_ADMIN"},
			}
			c := isolatortest.Container("c")
			c.Capabilities = tt.added
			err := security.New(security.Profiles{}).Prepare(t.Context(), c, s)
			if !errors.Is(err, tt.err) {
				t.Fatalf("got %v, want %v", err, tt.err)
			}
			if err != nil {
				return
			}
			want := &specs.LinuxCapabilities{Bounding: tt.want, Effective: tt.want, Permitted: tt.want}
			if d := cmp.Diff(want, s.Process.Capabilities); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

// TestDroppedCapabilities checks how added and dropped capabilities combine, including "ALL" on
// either side.
func TestDroppedCapabilities(t *testing.T) {
	for _, row := range []struct{ added, dropped, want []string }{
		{nil, []string{"ALL"}, nil},
		{[]string{"CAP_KILL"}, []string{"ALL"}, []string{"CAP_KILL"}},
		// Drop every default capability except CAP_NET_BIND_SERVICE.
		{[]string{"CAP_SYS_TIME"}, []string{
			"CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID", "CAP_KILL", "CAP_SETGID", "CAP_SETPCAP", "CAP_SETUID", "CAP_SYS_CHROOT",
		}, []string{"CAP_NET_BIND_SERVICE", "CAP_SYS_TIME"}},
	} {
		c := isolatortest.Container("c")
		c.Capabilities, c.DroppedCapabilities = row.added, row.dropped
		if got := mustPrepare(t, c, isolatortest.Spec()).Process.Capabilities.Bounding; !slices.Equal(got, row.want) {
			t.Errorf("add %q, drop %q: got %q, want %q", row.added, row.dropped, got, row.want)
		}
	}
	c := isolatortest.Container("c")
	// Adding "ALL" grants the capabilities of the current process.
	c.Capabilities = []string{"ALL"}
	c.DroppedCapabilities = []string{"CAP_SYS_ADMIN"}
	got := mustPrepare(t, c, isolatortest.Spec()).Process.Capabilities.Bounding
	want := slices.DeleteFunc(ownCapabilities(t), func(name string) bool { return name == "CAP_SYS_ADMIN" })
	if !slices.Equal(got, want) {
		t.Errorf("add ALL, drop CAP_SYS_ADMIN: got %q, want %q", got, want)
	}
}

// TestPrivileged checks that a privileged container loses its restrictions, except that masked paths
// outside /proc and /sys stay masked.
func TestPrivileged(t *testing.T) {
	c := isolatortest.Container("c")
	// A privileged container gets the capabilities of the current process.
	c.Privileged = true
	s := isolatortest.Spec()
	s.Linux.MaskedPaths = []string{"/proc/kcore", "/run/mezzo"}
	mustPrepare(t, c, s)
	if got, want := s.Process.Capabilities.Effective, ownCapabilities(t); !slices.Equal(got, want) {
		t.Errorf("capabilities: got %q, want %q", got, want)
	}
	if s.Process.NoNewPrivileges || s.Linux.Seccomp != nil {
		t.Errorf("no_new_privs %v, seccomp %+v; want neither", s.Process.NoNewPrivileges, s.Linux.Seccomp)
	}
	if len(s.Linux.ReadonlyPaths) > 0 || !slices.Equal(s.Linux.MaskedPaths, []string{"/run/mezzo"}) {
		t.Errorf("read-only %q, masked %q; want only /run/mezzo masked", s.Linux.ReadonlyPaths, s.Linux.MaskedPaths)
	}
}

// TestSeccomp checks that the default profile blocks dangerous system calls, allows mount with
// CAP_SYS_ADMIN, and does not replace a profile that the spec already has.
func TestSeccomp(t *testing.T) {
	// allowed reports whether a system call is allowed regardless of its arguments.
	allowed := func(s *specs.Spec, call string) bool {
		return slices.ContainsFunc(s.Linux.Seccomp.Syscalls, func(c specs.LinuxSyscall) bool {
			return c.Action == specs.ActAllow && len(c.Args) == 0 && slices.Contains(c.Names, call)
		})
	}
	s := mustPrepare(t, isolatortest.Container("c"), isolatortest.Spec())
	if got := s.Linux.Seccomp.DefaultAction; got != specs.ActErrno {
		t.Errorf("default action: got %v, want %v", got, specs.ActErrno)
	}
	if got := s.Linux.Seccomp.Architectures; len(got) != 2 || slices.Contains(got, specs.ArchX32) {
		t.Errorf("architectures: got %v, want the machine's own and its 32-bit predecessor", got)
	}
	for call, want := range map[string]bool{"openat": true, "mount": false, "keyctl": false} {
		if got := allowed(s, call); got != want {
			t.Errorf("%s allowed: got %v, want %v", call, got, want)
		}
	}
	c := isolatortest.Container("admin")
	c.Capabilities = []string{"CAP_SYS_ADMIN"}
	if s := mustPrepare(t, c, isolatortest.Spec()); !allowed(s, "mount") {
		t.Error("CAP_SYS_ADMIN was asked for, but mount is refused")
	}
	specWithProfile := isolatortest.Spec()
	specWithProfile.Linux.Seccomp = &specs.LinuxSeccomp{DefaultAction: specs.ActKillProcess}
	if s := mustPrepare(t, c, specWithProfile); s.Linux.Seccomp.DefaultAction != specs.ActKillProcess {
		t.Error("the spec's own profile was replaced")
	}
}

// TestPrepareKeepsSpecSettings checks that Prepare keeps the rlimits and namespaces that the spec already
// sets.
func TestPrepareKeepsSpecSettings(t *testing.T) {
	s := isolatortest.Spec()
	s.Process.Rlimits = []specs.POSIXRlimit{{Type: "RLIMIT_NOFILE", Soft: 10, Hard: 20}, {Type: "RLIMIT_CORE"}}
	s.Linux.Namespaces = []specs.LinuxNamespace{{Type: specs.PIDNamespace, Path: "/proc/7/ns/pid"}}
	want := slices.Clone(s.Process.Rlimits)
	mustPrepare(t, isolatortest.Container("c"), s)
	if d := cmp.Diff(want, s.Process.Rlimits); d != "" {
		t.Errorf("rlimits (-want +got):\n%s", d)
	}
	if got := s.Linux.Namespaces[0].Path; got != "/proc/7/ns/pid" {
		t.Errorf("pid namespace to join: got %q", got)
	}
}

// TestNoProcess checks that Prepare rejects a spec without a process.
func TestNoProcess(t *testing.T) {
	err := security.New(security.Profiles{}).Prepare(t.Context(), isolatortest.Container("c"), &specs.Spec{})
	if !errors.Is(err, errs.Invalid) {
		t.Errorf("got %v, want %v", err, errs.Invalid)
	}
}

// TestProfiles checks that containers can use the operator's seccomp profiles, and that a profile is
// rejected if it is missing, malformed or outside the profile directory.
func TestProfiles(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"profiles/strict":  `{"defaultAction": "SCMP_ACT_ERRNO", "syscalls": [{"names": ["read", "write"], "action": "SCMP_ACT_ALLOW"}]}`,
		"profiles/caps":    `{"defaultAction": "SCMP_ACT_ERRNO", "syscalls": [{"names": ["bpf"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_BPF"]}}]}`,
		"profiles/damaged": `{`,
		"profiles/empty":   `{}`,
		"outside":          `{"defaultAction": "SCMP_ACT_ALLOW"}`,
	} {
		if err := errors.Join(os.MkdirAll(dir+"/profiles", 0o755), os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	profiles := security.Profiles{Dir: dir + "/profiles"}
	allowedSyscalls := func(p security.Profiles, c isolator.Container) (names []string, err error) {
		s := isolatortest.Spec()
		if err := security.New(p).Prepare(t.Context(), c, s); err != nil {
			return nil, err
		}
		for _, c := range s.Linux.Seccomp.Syscalls {
			names = append(names, c.Names...)
		}
		return names, nil
	}
	for _, row := range []struct {
		name         string
		capabilities []string
		want         []string
	}{
		{name: "strict", want: []string{"read", "write"}},
		{name: "caps"}, // its only rule requires CAP_BPF
		{name: "caps", capabilities: []string{"CAP_BPF"}, want: []string{"bpf"}},
	} {
		c := isolatortest.Container("c")
		c.Seccomp, c.Capabilities = row.name, row.capabilities
		if got, err := allowedSyscalls(profiles, c); !slices.Equal(got, row.want) || err != nil {
			t.Errorf("%s allows %q, %v; want %q", row.name, got, err, row.want)
		}
	}

	// Unusable profiles are rejected, both for a container and as the default.
	for _, name := range []string{"missing", "damaged", "empty", "../outside", dir + "/outside", "."} {
		c := isolatortest.Container("c")
		c.Seccomp = name
		if _, err := allowedSyscalls(profiles, c); !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v, want %v", name, err, errs.Invalid)
		}
		if err := (security.Profiles{Dir: profiles.Dir, Default: name}).Validate(); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s as the default: got %v, want %v", name, err, errs.Invalid)
		}
	}
	if err := (security.Profiles{Dir: profiles.Dir, Default: "caps"}).Validate(); err != nil {
		t.Errorf("a default with rules that depend on capabilities: %v", err)
	}

	// A container that names no profile gets the default.
	profiles.Default = "strict"
	if got, err := allowedSyscalls(profiles, isolatortest.Container("c")); !slices.Equal(got, []string{"read", "write"}) || err != nil {
		t.Errorf("the default allows %q, %v", got, err)
	}
}
