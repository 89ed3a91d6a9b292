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

// fileRules lists what only package tenantfs may call. Each pattern matches "IMPORT/PATH.Name", or ".Name" for a method.
var fileRules = []struct {
	kind, instead string
	pattern       *regexp.Regexp
}{
	{"remove", "tenantfs.RemoveAll", regexp.MustCompile(`^(os)?\.RemoveAll$`)},
	{"walk", "tenantfs.Walk, Size or Copy", regexp.MustCompile(`^(path/filepath|io/fs)\.Walk(Dir)?$|^os\.CopyFS$|/continuity/fs\.`)},
	{"mount", "tenantfs.Examine", regexp.MustCompile(
		`/core/mount\.(All|With\w*TempMount)$|/pkg/oci\.With(User\w*|AdditionalGIDs|AppendAdditionalGroups|ImageConfig\w*)$|` +
			`^(syscall|.*/unix)\.(Mount|Fsmount|MoveMount)$`)},
	{"unpack", "package tarball, with a Budget", regexp.MustCompile(
		`(^archive/(tar|zip)|compress/(gzip|bzip2|flate|zlib|zstd)|/xz)\.(New|Open)Reader$|/pkg/archive\.Apply$|\.DecompressStream$`)},
}

// ownFiles lists the code that may break a rule, because it touches no file of a tenant as root.
var ownFiles = []struct {
	kinds  string   // of fileRules, separated by spaces
	places []string // files or directories
	reason string
}{
	{"remove walk mount unpack", []string{"test", "internal/testenv", "images/imagetest", "containerizer/daemon/daemontest"},
		"only tests use them"},
	{"remove walk unpack", []string{"cli", "client", "internal/bundle/pack.go"}, "they run as the user, on the user's own files"},
	{"remove unpack", []string{"api/backup", "components/backup"}, "an admin restores the masters' own files"},
	{"remove", []string{"components/uploads/disk.go", "network/cni/record.go"}, "flat directories that the daemon has written"},
	{"remove", []string{"allocator"}, "a method of a set"},
	{"walk", []string{"isolator/cgroups2", "isolator/freezer", "ui/serve"}, "cgroups, and the embedded page"},
	{"mount", []string{"containerizer/source.go", "containerizer/staging.go", "containerizer/userns_rootfs.go", "agent/fetch/jail"},
		"they build the view of a container or a worker, in a directory or a namespace that only root can enter"},
	{"mount", []string{"containerizer/secret.go", "containerizer/lowports", "containerizer/tasknet/pin.go", "isolator/devices/nodes.go"},
		"empty file systems of the kernel, and namespaces"},
}

// TestTenantFiles checks that only package tenantfs mounts, walks, removes and unpacks trees of files, and that each
// exception is needed. See docs/design/058-tenant-files.md.
func TestTenantFiles(t *testing.T) {
	within := func(file, place string) bool { return file == place || strings.HasPrefix(file, place+"/") }
	needed := map[string]bool{}
	for _, p := range packages(t) {
		for _, full := range p.files(p.GoFiles) {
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

// TestFileCallsAreFound checks that neither a renamed import nor a method hides a call.
func TestFileCallsAreFound(t *testing.T) {
	const source = `package p
		import (m "github.com/containerd/containerd/v2/core/mount"; "archive/tar"; "io/fs"; "mezzo/internal/tenantfs")
		var _ = []any{m.WithReadonlyTempMount, root.RemoveAll, fs.WalkDir, tar.NewReader, tar.NewWriter, tenantfs.RemoveAll, store.Walk}`
	var got []string
	findFileCalls(t, "p.go", source, func(_ token.Position, _ string, rule int) { got = append(got, fileRules[rule].kind) })
	if want := []string{"mount", "remove", "walk", "unpack"}; !slices.Equal(got, want) {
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
	imported := map[string]string{} // paths by name
	for _, i := range f.Imports {
		importPath, _ := strconv.Unquote(i.Path.Value)
		name := path.Base(importPath)
		if i.Name != nil {
			name = i.Name.Name
		}
		imported[name] = importPath
	}
	for n := range ast.Preorder(f) {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			continue
		}
		name := "." + sel.Sel.Name
		if x, ok := sel.X.(*ast.Ident); ok {
			name = imported[x.Name] + name
		}
		for i, rule := range fileRules {
			if rule.pattern.MatchString(name) {
				report(fset.Position(sel.Pos()), name, i)
			}
		}
	}
}
