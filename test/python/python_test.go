package python

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/test/native"
	"mezzo/test/netns"
)

const source = "../../client/python"

// Groups of packages from PyPI. Each names a directory, so it must stay below 256 bytes.
const (
	tools = `
		pytest==9.2.0 iniconfig==2.3.1 pluggy==1.7.0 pygments==2.21.1 packaging==26.4 mypy==2.5.0
		mypy_extensions==1.2.0 typing_extensions==4.16.0 pathspec==1.1.1 librt==0.17.0 ast_serialize==0.13.1`
	common = `
		click==8.5.1 msgpack==1.2.4 packaging==26.4 pyyaml==6.0.5 psutil==7.2.2 urllib3==2.8.1
		importlib_metadata==10.2.0 zipp==4.1.2 typing_extensions==4.16.0`
	dask = `
		dask==2026.11.0 distributed==2026.11.0 cloudpickle==3.1.3 fsspec==2026.9.0 partd==1.4.2 locket==1.0.0
		toolz==1.2.0 tornado==6.6.2 zict==3.0.0 tblib==3.2.2 sortedcontainers==2.4.0 jinja2==3.1.6 markupsafe==3.0.4
		lazy_importer==0.1.0`
	ray = `
		ray==2.61.0 filelock==4.7.0 jsonschema==4.26.0 jsonschema_specifications==2025.9.1 referencing==0.37.0
		rpds_py==2026.9.1 attrs==26.1.0 protobuf==7.37.1 requests==2.34.2 certifi==2026.10.19.post1
		charset_normalizer==3.5.3 idna==3.22`
)

// pytestTimeout limits one run of pytest, which has several waits of a minute.
const pytestTimeout = 5 * testenv.Timeout

// TestTypes checks that the generated code follows the OpenAPI description, and that mypy accepts the package.
func TestTypes(t *testing.T) {
	testenv.Long(t)
	path := "PYTHONPATH=" + strings.Join(packages(t, tools, common, dask, ray), ":")
	python := []string{"env", path, native.Python, "-B", "-m"}
	run(t, append(python, "mypy", "--cache-dir="+filepath.Join(native.Cache(t), "mypy"), "src", "generate.py", "tests/test_client.py")...)
	python[1] += ":src"
	run(t, append(python, "pytest", "-p", "no:cacheprovider", "tests/test_generated.py")...)
}

func TestClient(t *testing.T) {
	testenv.Long(t)
	path := packages(t, tools)
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Agents: 1, MasterFlags: []string{"--account_limits=streams@team:shop=8"}})
		pytest(t, c, "test_client.py", n.Busybox(), append(path, install(t)))
	})
}

func TestDask(t *testing.T) {
	testenv.Long(t)
	path, libraries := packages(t, tools), packages(t, common, dask)
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 2})
		pytest(t, c, "test_dask.py", image(t, n, libraries), append(append(path, libraries...), install(t)))
	})
}

func TestRay(t *testing.T) {
	testenv.Long(t)
	path, libraries := packages(t, tools), packages(t, common, ray)
	netns.Run(t, func(n *netns.Network) {
		c, own := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1}), install(t)
		pytest(t, c, "test_ray.py", image(t, n, append(libraries, own)), append(path, own))
	})
}

// packages returns a directory for each group of packages.
func packages(t *testing.T, groups ...string) (dirs []string) {
	for _, group := range groups {
		dirs = append(dirs, native.PythonPackages(t, strings.Fields(group)...))
	}
	return dirs
}

// run runs a program in the Python package's directory. The program must succeed.
func run(t *testing.T, argv ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir = source
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

// install installs the package with pip, and returns its directory. It builds a copy, because pip writes beside the source.
func install(t *testing.T) string {
	dir := t.TempDir()
	if err := os.CopyFS(dir+"/source", os.DirFS(source)); err != nil {
		t.Fatal(err)
	}
	run(t, native.Python, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--target="+dir+"/lib", dir+"/source")
	return dir + "/lib"
}

// imageScript copies the machine's Python to the directory $1, with the packages in the other arguments.
const imageScript = `
root=$1; shift
lib=$($0 -c 'import os; print(os.path.dirname(os.__file__))')
site=$root/usr/local/lib/${lib##*/}/dist-packages
mkdir -p $root/usr/lib $site
cp -aL $lib $root/usr/lib
for dir; do cp -a $dir/. $site; done
rm -rf $root$lib/config-* $site/ray/jars
mv $site/bin $root/usr/local/bin
for f in $(find $root -name '*.so' | xargs ldd 2>/dev/null | grep -o '=> /[^ ]*' | cut -c4- | grep -v "^$root" | sort -u); do
	install -D $f $root$f
done`

// image returns the reference of an image with Python and the packages in some directories.
func image(t *testing.T, n *netns.Network, dirs []string) string {
	root, archive := filepath.Join(n.Dir, "root"), filepath.Join(n.Dir, "python.tar")
	run(t, append([]string{"sh", "-ec", imageScript, native.Python, root}, dirs...)...)
	img, err := imagetest.WithPrograms(root, native.Python, "/bin/bash")
	if err == nil {
		err = imagetest.WriteFile(archive, imagetest.Named{Name: "docker.io/library/python:latest", Image: img})
	}
	if err != nil {
		t.Fatal(err)
	}
	return "file://" + archive
}

// pytest runs one file of tests as the member of a new team, on no machine of the cluster. If a test creates the file
// lose-leader, the leader loses power.
func pytest(t *testing.T, c *netns.Cluster, file, image string, path []string) {
	file, err := filepath.Abs(filepath.Join(source, "tests", file))
	if err != nil {
		t.Fatal(err)
	}
	member := c.AddTeam(c.Client, "shop")
	c.Mezzo("acl", "allow", "shop", "use_host", "archives") // the image is a file
	member = member.With("PYTHONPATH=" + strings.Join(path, ":")).With("TEST_IMAGE=" + image).With("TEST_MEZZO=" + c.Binary)
	member = member.With("TEST_AGENT=" + c.Agents[0].IP + ":5051").With("TEST_SECRET=" + member.Secret)
	p := member.Spawn(native.Python + " -B -m pytest -v --tb=short -p no:cacheprovider " + file + " >pytest.log 2>&1")
	request := filepath.Join(c.Dir, "lose-leader")
	for deadline := time.Now().Add(pytestTimeout); !p.Ended() && time.Now().Before(deadline); <-time.After(100 * time.Millisecond) {
		if _, err := os.Stat(request); err == nil {
			c.Leader().PowerOff()
			member.Succeeds("rm " + request)
		}
	}
	t.Log(member.Succeeds("cat pytest.log"))
	if !p.Ended() || p.Wait() != 0 {
		t.Fatalf("pytest failed, or did not end. The tasks:\n%s", member.Succeeds("mezzo ps -a"))
	}
}
