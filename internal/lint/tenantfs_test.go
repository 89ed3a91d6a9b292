package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// fileRules lists what only package tenantfs may call. Each pattern matches "IMPORT/PATH.Name", or ".Name" for a method
// or a field. A call of a method also matches ".Name()", and one that starts a program "run PROGRAM".
var fileRules = []struct {
	kind, instead string
	pattern       *regexp.Regexp
}{
	{"remove", "tenantfs.RemoveAll", regexp.MustCompile(`^(os)?\.RemoveAll$`)},
	{"walk", "tenantfs.Walk, Size or Copy", regexp.MustCompile(`^(path/filepath|io/fs)\.Walk(Dir)?$|^os\.CopyFS$|/continuity/fs\.`)},
	{"mount", "tenantfs.Examine", regexp.MustCompile(
		`/core/mount\.(All|With\w*TempMount)$|/pkg/oci\.With(User\w*|AdditionalGIDs|AppendAdditionalGroups|ImageConfig\w*)$|` +
			`^(syscall|.*/unix)\.(Mount|Fsopen|Fsmount|OpenTree|MoveMount|MountSetattr|SYS_\w*MOUNT\w*)$|^\.Mount\(\)$`)},
	{"unpack", "package tarball, with a Budget", regexp.MustCompile(
		`(^archive/(tar|zip)|compress/\w+|/xz|/lzma)\.(New|Open)Reader\w*$|/pkg/archive\.Apply$|\.DecompressStream$`)},
	{"pull", "images.Store, which limits each layer", regexp.MustCompile(
		`/v2/client\.(WithPullUnpack|NewImage\w*)$|/v2/core/(unpack|transfer)[./]|/pkg/rootfs\.|^\.(Pull|DiffService|TransferService)\(\)$`)},
	{"run", "package tenantfs", regexp.MustCompile(`^run (.*/)?(rm|cp|du|find|chown|chmod|mount|tar|unzip|gzip|xz|zstd)$`)},
	{"hide", "a named import", regexp.MustCompile(`^dot import$`)},
}

// ownFiles lists the code that may break a rule, because it touches no file of a tenant as root.
var ownFiles = []struct {
	kinds  string   // of fileRules, separated by spaces
	places []string // files or directories
	reason string
}{
	{"remove walk mount unpack pull run", []string{"test", "internal/testenv", "images/imagetest", "containerizer/daemon/daemontest"},
		"only tests use them"},
	{"remove walk unpack", []string{"cli", "client", "internal/bundle/pack.go"}, "they run as the user, on the user's own files"},
	{"remove walk", []string{"internal/tasktool/unpack.go"}, "it runs as the user or in the task's container, on files that it has unpacked"},
	{"remove unpack", []string{"api/mezzo/backup", "backup"}, "an admin restores the masters' own files"},
	{"unpack", []string{"gateway/audit/chunk.go"}, "the leader has packed these entries itself"},
	{"unpack", []string{"agent/volume/snapshot/kopiarepo/manifest.go"}, "kopia's manifests, in memory and with a limit"},
	{"remove", []string{"uploads/disk.go", "network/cni/record.go", "containerizer/shim/runc.go"},
		"flat directories that the daemon or runc has written"},
	{"mount", []string{"orchestrator/taskinfo/volume.go"}, "a method that describes a volume"},
	{"remove", []string{"allocator"}, "a method of a set"},
	{"walk", []string{"isolator/cgroups2", "isolator/freezer", "ui/serve"}, "cgroups, and the embedded page"},
	{"mount", []string{"cmd/mezzo/cleanup.go"}, "it changes only the propagation of mounts, after all tasks have ended"},
	{"mount", []string{"containerizer/source.go", "containerizer/staging.go", "containerizer/userns_rootfs.go", "agent/fetch/jail",
		"containerizer/shim/container.go", "containerizer/input/mount.go"},
		"they build the view of a container or a worker, in a directory or a namespace that only root can enter"},
	{"mount", []string{"containerizer/shim/serve.go"}, "a read-only view of /dev/null"},
	{"mount", []string{"containerizer/sharemount"}, "it opens a share without following symlinks, and mounts that descriptor"},
	{"mount", []string{"containerizer/secret.go", "containerizer/lowports", "containerizer/tasknet/pin.go", "isolator/devices/nodes.go"},
		"empty file systems of the kernel, and namespaces"},
}

// TestTenantFiles checks that only package tenantfs mounts, walks, removes and unpacks trees of files, and that each
// exception is needed. See docs/design/security.md#files-of-tenants.
func TestTenantFiles(t *testing.T) {
	within := func(file, place string) bool { return file == place || strings.HasPrefix(file, place+"/") }
	needed := map[string]bool{}
	for _, p := range packages(t) {
		for _, full := range sourcesOf(t, p.files(p.GoFiles)) {
			file := path.Join(p.relPath(), filepath.Base(full))
			if within(file, "internal/tenantfs") {
				continue
			}
			findFileCalls(t, full, nil, func(pos token.Position, name string, rule int) {
				for _, own := range ownFiles {
					i := slices.IndexFunc(own.places, func(place string) bool { return within(file, place) })
					if i >= 0 && strings.Contains(own.kinds, fileRules[rule].kind) {
						needed[own.places[i]] = true
						return
					}
				}
				t.Errorf("%s: %s: use %s, or give the reason in ownFiles", pos, name, fileRules[rule].instead)
			})
		}
	}
	for _, own := range ownFiles {
		for _, place := range own.places {
			if !needed[place] {
				t.Errorf("%s no longer needs its exception (%s): remove it from ownFiles", place, own.reason)
			}
		}
	}
}

// sourcesOf returns a package's files, with those that build tags leave out, but without tests.
func sourcesOf(t *testing.T, built []string) []string {
	t.Helper()
	if len(built) == 0 {
		return nil
	}
	all, err := filepath.Glob(filepath.Join(filepath.Dir(built[0]), "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(name string) bool { return strings.HasSuffix(name, "_test.go") })
}

// TestFileCallsAreFound checks that neither an import nor a method nor another program hides a call.
func TestFileCallsAreFound(t *testing.T) {
	const source = `package p
		import (m "github.com/containerd/containerd/v2/core/mount"; "archive/tar"; "io/fs"; "mezzo/internal/tenantfs"; "os/exec"; . "os")
		var _ = []any{m.WithReadonlyTempMount, root.RemoveAll, fs.WalkDir, tar.NewReader, tar.NewWriter, tenantfs.RemoveAll, store.Walk}
		var _ = []any{snapshot[0].Mount(dir), source.Mount, client.Pull(ctx, ref), exec.CommandContext(ctx, "/bin/rm", "-r"), exec.Command("ip")}`
	var got []string
	findFileCalls(t, "p.go", source, func(_ token.Position, _ string, rule int) { got = append(got, fileRules[rule].kind) })
	if want := []string{"hide", "mount", "remove", "walk", "unpack", "mount", "pull", "run"}; !slices.Equal(got, want) {
		t.Errorf("found %v, want %v", got, want)
	}
}

// findFileCalls reports each name in a file that matches one of fileRules. source is nil, or replaces the file's content.
func findFileCalls(t *testing.T, file string, source any, report func(pos token.Position, name string, rule int)) {
	t.Helper()
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, file, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	check := func(n ast.Node, name string) {
		for i, rule := range fileRules {
			if rule.pattern.MatchString(name) {
				report(fset.Position(n.Pos()), name, i)
			}
		}
	}
	imported := map[string]string{} // paths by name
	for _, i := range f.Imports {
		importPath, _ := strconv.Unquote(i.Path.Value)
		name := path.Base(importPath)
		if i.Name != nil {
			name = i.Name.Name
		}
		if name == "." {
			check(i, "dot import")
		}
		imported[name] = importPath
	}
	nameOf := func(e ast.Expr) string {
		sel, ok := e.(*ast.SelectorExpr)
		if !ok {
			return ""
		}
		if x, ok := sel.X.(*ast.Ident); ok {
			return imported[x.Name] + "." + sel.Sel.Name
		}
		return "." + sel.Sel.Name
	}
	for n := range ast.Preorder(f) {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			check(n, nameOf(n))
		case *ast.CallExpr:
			name := nameOf(n.Fun)
			if strings.HasPrefix(name, ".") {
				check(n, name+"()")
			}
			for _, arg := range n.Args {
				if text, ok := arg.(*ast.BasicLit); ok && strings.HasPrefix(name, "os/exec.") {
					check(n, "run "+strings.Trim(text.Value, "\"`"))
				}
			}
		}
	}
}
