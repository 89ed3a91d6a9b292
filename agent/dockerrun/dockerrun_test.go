package dockerrun

// Goal: options mean here what they mean to docker run, or are refused; and
// docs/docker.md says so. Method: a table of values, a fuzz test for what no value
// may lead to, and the page is generated.

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"mezzo/internal/errs"
)

var update = flag.Bool("update", false, "write the table in docs/docker.md")

func TestParse(t *testing.T) {
	for _, row := range []struct {
		option string // key=value
		want   string // in the Options as JSON; or
		err    error
	}{
		{"ulimit=nofile=1024", `"Rlimits":[{"Type":"RLIMIT_NOFILE","Soft":1024,"Hard":1024}]`, nil},
		{"ulimit=core=0:-1", `{"Type":"RLIMIT_CORE","Soft":0,"Hard":18446744073709551615}`, nil},
		{"ulimit=nofile=2:1", "", errs.Invalid},
		{"ulimit=nofile=-5:-5", "", errs.Invalid},
		{"ulimit=files=2", "", errs.Invalid},
		{"m=64m", `"MemoryBytes":67108864`, nil},
		{"memory=1.5g", `"MemoryBytes":1610612736`, nil},
		{"memory=-1", "", errs.Invalid},
		{"memory=lots", "", errs.Invalid},
		{"memory-swap=-1", `"MemorySwapBytes":-1`, nil},
		{"memory-swap=0", `"MemorySwapBytes":0`, nil},
		{"cpus=.5", `"CPUMilli":500`, nil},
		{"cpus=nan", "", errs.Invalid},
		{"cpu-shares=0", `"CPUShares":0`, nil},
		{"cpu-shares=-3", "", errs.Invalid},
		{"pids-limit=-1", `"Pids":-1`, nil},
		{"cap-add=sys_admin", `"AddedCapabilities":["CAP_SYS_ADMIN"]`, nil},
		{"cap-add=CAP_BPF", `"AddedCapabilities":["CAP_BPF"]`, nil},
		{"cap-add=unknown", "", errs.Invalid},
		{"group-add=998", `"Groups":["998"]`, nil},
		{"group-add=", "", errs.Invalid},
		{"cap-drop=all", `"Dropped":["ALL"]`, nil},
		{"device=/dev/fuse", `"Devices":[{"Source":"/dev/fuse","Target":"/dev/fuse","Access":"rwm"}]`, nil},
		{"device=/dev/a:/dev/b:r", `{"Source":"/dev/a","Target":"/dev/b","Access":"r"}`, nil},
		{"device=/dev/a:rw", `{"Source":"/dev/a","Target":"/dev/a","Access":"rw"}`, nil},
		{"device=/dev/../etc", "", errs.Invalid},
		{"device=vendor.com/gpu=0", "", errs.Invalid},
		{"add-host=db:10.0.0.7", `"Hosts":["10.0.0.7\tdb"]`, nil},
		{"add-host=db=[::1]", `"Hosts":["::1\tdb"]`, nil},
		{"add-host=db:::1", `"Hosts":["::1\tdb"]`, nil},
		{"add-host=me:host-gateway", `"Hosts":["127.0.0.1\tme"]`, nil},
		{"add-host=db", "", errs.Invalid},
		{"add-host=a b:1.2.3.4", "", errs.Invalid},
		{"add-host=a:1.2.3.4\nevil", "", errs.Invalid},
		{"dns=8.8.8.8", `"Servers":["8.8.8.8"]`, nil},
		{"dns=8.8.8.8\nx", "", errs.Invalid},
		{"dns-search=a.b", `"Search":["a.b"]`, nil},
		{"dns-opt=ndots:2", `"Options":["ndots:2"]`, nil},
		{"h=web", `"Hostname":"web"`, nil},
		{"e=A=b=c", `"Env":["A=b=c"]`, nil},
		{"env=A", "", errs.Invalid},
		{"l=a=b", `"Labels":{"docker/a":"b"}`, nil},
		{"label=" + strings.Repeat("x", 5000), "", errs.Invalid},
		{"net=host", `"Network":"host"`, nil},
		{"network=none", `"Network":"none"`, nil},
		{"network=container:x", "", errs.Unsupported},
		{"pull=always", `"AlwaysPull":true`, nil},
		{"pull=never", "", errs.Unsupported},
		{"security-opt=no-new-privileges:true", `{`, nil},
		{"security-opt=no-new-privileges=false", "", errs.Unsupported},
		{"security-opt=seccomp:unconfined", `"Unconfined":true`, nil},
		{"security-opt=seccomp=strict", `"Seccomp":"strict"`, nil},
		{"security-opt=seccomp=/x.json", "", errs.Unsupported},
		{"stop-signal=SIGRTMIN+3", `"StopSignal":37`, nil},
		{"stop-signal=quit", `"StopSignal":3`, nil},
		{"stop-signal=0", "", errs.Invalid},
		{"stop-timeout=30", `"StopTimeout":30000000000`, nil},
		{"stop-timeout=-1", "", errs.Invalid},
		{"sysctl=kernel.shmmax=1", `"Sysctls":{"kernel.shmmax":"1"}`, nil},
		{"sysctl=kernel.panic=1", "", errs.Unsupported},
		{"sysctl=net/../kernel/panic=1", "", errs.Invalid},
		{"tmpfs=/run:rw,size=64m,mode=1777", `"Tmpfs":[{"Target":"/run","Options":["rw","size=67108864","mode=1777"]}]`, nil},
		{"tmpfs=/run", `"Tmpfs":[{"Target":"/run","Options":null}]`, nil},
		{"tmpfs=/run:dev", "", errs.Unsupported},
		{"tmpfs=/run:uid=x", "", errs.Invalid},
		{"tmpfs=/", "", errs.Invalid},
		{"v=/a/../b:/c:ro", `"HostPath":"/b","Name":"","Target":"/c","ReadOnly":true`, nil},
		{"volume=data:/c", `"HostPath":"","Name":"data","Target":"/c"`, nil},
		{"volume=/c", `"HostPath":"","Name":"","Target":"/c"`, nil},
		{"volume=/a:/b:rshared", "", errs.Unsupported},
		{"volume=/a:b", "", errs.Invalid},
		{"volume=a/b:/c", "", errs.Invalid},
		{"volume=:/c", "", errs.Invalid},
		{"mount=type=bind,source=/a,target=/b,readonly", `"HostPath":"/a","Name":"","Target":"/b","ReadOnly":true`, nil},
		{"mount=source=data,target=/b,volume-nocopy", `"Name":"data","Target":"/b","ReadOnly":false,"NoCopy":true`, nil},
		{"mount=type=tmpfs,target=/b,tmpfs-size=1m", `"Tmpfs":[{"Target":"/b","Options":["size=1048576"]}]`, nil},
		{"mount=type=bind,source=a,target=/b", "", errs.Invalid},
		{"mount=type=volume,source=/a,target=/b", "", errs.Invalid},
		{"mount=type=npipe,source=/a,target=/b", "", errs.Unsupported},
		{"mount=type=bind,source=/a,target=/b,bind-propagation=shared", "", errs.Unsupported},
		{"privileged=true", `"Privileged":true`, nil},
		{"privileged=", `"Privileged":true`, nil},
		{"privileged=perhaps", "", errs.Invalid},
		{"restart=no", `{`, nil},
		{"restart=always", "", errs.Unsupported},
		{"log-driver=json-file", `{`, nil},
		{"log-driver=gelf", "", errs.Unsupported},
		{"pid=host", "", errs.Unsupported},
		{"userns=host", `"HostUsers":true`, nil},
		{"userns=auto", "", errs.Unsupported},
		{"ipc=host", "", errs.Unsupported},
		{"uts=host", "", errs.Unsupported},
		{"nonesuch=x", "", errs.Invalid},
		{"user=a\x00", "", errs.Invalid},
	} {
		key, value, _ := strings.Cut(row.option, "=")
		o, err := Parse([]Parameter{{key, value}})
		if !errors.Is(err, row.err) || err != nil && row.err == nil {
			t.Errorf("%.60q: %v, want class %v", row.option, err, row.err)
			continue
		}
		if text, _ := json.Marshal(o); row.err == nil && !strings.Contains(string(text), row.want) {
			t.Errorf("%.60q: %s, want %s", row.option, text, row.want)
		}
	}
	if _, err := Parse([]Parameter{{"ulimits", "x"}}); err == nil || !strings.Contains(err.Error(), "ulimit?") {
		t.Errorf("a slip: %v", err)
	}
	if _, err := Parse(make([]Parameter, maxParameters+1)); !errors.Is(err, errs.Invalid) {
		t.Errorf("too many: %v", err)
	}
}

// TestTable: each name stands for one option, in order.
func TestTable(t *testing.T) {
	seen := make(map[string]bool)
	for _, name := range names() {
		if seen[name] {
			t.Errorf("%s is listed twice", name)
		}
		seen[name] = true
	}
	if !slices.IsSortedFunc(table, func(a, b Option) int { return strings.Compare(a.Names[0], b.Names[0]) }) {
		t.Error("the table is not sorted")
	}
}

const (
	page  = "../../docs/docker.md"
	begin = "<!-- from here on made by: go test ./agent/dockerrun -update -->\n"
	end   = "<!-- up to here -->\n"
)

// TestPage holds docs/docker.md to the table.
func TestPage(t *testing.T) {
	var made strings.Builder
	for _, taken := range []bool{true, false} {
		fmt.Fprintf(&made, "\n%s\n\n| option | |\n|---|---|\n", map[bool]string{true: "### Supported options", false: "### Unsupported options, and what to use instead"}[taken])
		for _, o := range Table() {
			if o.Taken() == taken {
				fmt.Fprintf(&made, "| `%s` | %s |\n", strings.Join(o.Names, "`, `"), o.Text)
			}
		}
	}
	made.WriteString("\n")
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(text), begin)
	old, after, ok2 := strings.Cut(rest, end)
	switch {
	case !ok || !ok2:
		t.Fatalf("%s has no place for the table", page)
	case *update:
		if err := os.WriteFile(page, []byte(before+begin+made.String()+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case old != made.String():
		t.Errorf("%s is not what the table says: go test ./agent/dockerrun -update", page)
	}
}

// FuzzParse: whatever is written, the result has only clean paths and single lines,
// and errors have a class.
func FuzzParse(f *testing.F) {
	for _, o := range [][2]string{
		{"volume", "/a:/b:ro"}, {"mount", `type=bind,"source=/a,b",target=/c`}, {"tmpfs", "/a:size=1"}, {"device", "/dev/a:/dev/b:rw"},
		{"ulimit", "nofile=1:2"}, {"add-host", "a:1.2.3.4"}, {"dns-option", "a:1"}, {"sysctl", "net.a=1"}, {"security-opt", "seccomp=unconfined"},
		{"label", "a"}, {"stop-signal", "RTMIN+99"}, {"memory", "1e99g"}, {"cpus", "1e300"},
	} {
		f.Add(o[0], o[1])
	}
	f.Fuzz(func(t *testing.T, key, value string) {
		o, err := Parse([]Parameter{{key, value}})
		if err != nil {
			if !errors.Is(err, errs.Invalid) && !errors.Is(err, errs.Unsupported) {
				t.Fatalf("class of %v", err)
			}
			return
		}
		for _, line := range slices.Concat(o.Hosts, o.DNS.Servers, o.DNS.Search, o.DNS.Options) {
			if strings.ContainsAny(line, "\n\r\x00") {
				t.Fatalf("line %q", line)
			}
		}
		for _, v := range o.Volumes {
			if v.HostPath != "" && (!path.IsAbs(v.HostPath) || path.Clean(v.HostPath) != v.HostPath) || v.Name != "" && CheckVolumeName(v.Name) != nil {
				t.Fatalf("volume %+v", v)
			}
		}
		for _, m := range o.Tmpfs {
			if !path.IsAbs(m.Target) || path.Clean(m.Target) != m.Target || m.Target == "/" {
				t.Fatalf("tmpfs %+v", m)
			}
		}
		for _, l := range o.Rlimits {
			if l.Soft > l.Hard {
				t.Fatalf("limit %+v", l)
			}
		}
		if o.CPUMilli < 0 || o.MemoryBytes < 0 || o.ShmBytes < 0 || o.Pids < Unlimited || o.MemorySwapBytes < Unlimited {
			t.Fatalf("amounts %+v", o)
		}
	})
}
