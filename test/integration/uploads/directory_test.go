package uploads

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
)

// directories runs jobs with --upload. Both users have the image upload://web:2.
func directories(ann, bob user) {
	agent := ann.c.Agents[0]
	const run = "cd project; mezzo run --upload "
	ann.Succeeds(`mkdir -p nothing project/.venv project/.git project/data; cd project; truncate -s 300M .venv/large; echo input >data/in
		echo same >same; echo old >stdout; printf 'data\n' >.gitignore; echo '!data/in' >.mezzoignore`)
	ann.Fails(run+"upload://web:2 true", `".venv/" (300MiB`, ".mezzoignore")
	ann.Succeeds("echo .venv >>project/.gitignore; "+run+"--user=app --read-only upload://web:2 "+
		`sh -c 'ls -A | xargs; cat stdout data/in; echo changed >data/in; touch $MEZZO_CACHE/by-ann'`,
		"ignored in this directory: .venv/", "logs: stdout", "uploaded this directory: 4 files",
		".gitignore .mezzoignore data same stderr stdout\n", "input\n")
	ann.Succeeds(run+`--user=app -e UV_CACHE_DIR=/own upload://web:2 sh -c 'cat data/in; ls $MEZZO_CACHE/by-*; echo $UV_CACHE_DIR'`,
		"is unchanged", "input\n/mnt/mesos/cache/by-ann\n/own\n")
	ann.Succeeds("mezzo run --bundle project:/p --tmpfs /p/.venv upload://web:2 cat /p/data/in", "ignored in project: .venv/", "input\n")
	bob.Succeeds("mezzo image push v2.docker.tar && cd nothing && mezzo run --upload --user=app upload://web:2 sh -c '! ls $MEZZO_CACHE/by-*'")

	// The copy never replaces the data of a volume. The cache does not count towards a job's disk limit.
	ann.Succeeds("mezzo run -v kept:/v upload://web:2 sh -c 'echo volume >/v/in' && "+
		run+"-v kept:/mnt/mesos/sandbox/data upload://web:2 cat data/in", "volume\n")

	// The files keep their times, and belong to the job's user. A small edit travels alone.
	ann.Succeeds(`mkdir project/lib; cd project/lib; for i in 1 2 3 4; do head -c 200000 /dev/zero >$i; done; touch -d @1000000000 1`)
	ann.Succeeds(run+`--user=1234:5678 upload://web:2 sh -c 'busybox stat -c "%Y %u:%g" lib/1; echo >>lib/2 && mv lib new && rm -r new'`,
		"1000000000 1234:5678\n")
	ann.Succeeds("echo edit >project/lib/3; "+run+"upload://web:2 cat lib/3", "uploaded the changes in this directory", "edit\n")

	// A deleted file that the job keeps open counts towards its disk limit.
	ann.Fails(run+`--disk=1 upload://web:2 sh -c 'exec 3>large; rm large; head -c 3000000 /dev/zero >&3; sleep 1000'`, "Disk limit exceeded")

	// The job ends while its agent is down.
	ann.Succeeds(run + "-d --wait=1h --name=writer --disk=1 upload://web:2 sh -c 'head -c 3000000 /dev/zero >$MEZZO_CACHE/large; " +
		`echo same >same; rm lib/1; mkdir out; until [ -e $MEZZO_CACHE/go ]; do sleep 0.1; done; mv data out'`)
	sandbox := strings.TrimSpace(agent.Find(agent.WorkDir()+"/slaves", "-path '*/executors/writer-*/runs/*' -prune -type d"))
	ann.c.Until("the job has written its output", func() bool { return agent.Find(sandbox, "-name out") != "" })
	if found := agent.Find(sandbox, "-name in"); found != "" {
		ann.t.Errorf("the job has a copy of an uploaded file: %s", found)
	}
	agent.Kill()
	agent.Sh("touch " + filepath.Dir(strings.TrimSpace(agent.Find(agent.WorkDir()+"/containers/caches", "-name large"))) + "/go")
	ann.c.Until("the job has ended", func() bool { return agent.Processes("mv data ou[t]") == "" })
	agent.Start()
	ann.Succeeds("mezzo queue wait writer && mezzo cp writer:. written && cd written && find . | grep -v std | sort | xargs; cat out/data/in",
		". ./lib ./out ./out/data ./out/data/in ./same\ninput\n")
	ann.c.Until("the jobs' own directories have left the caches", func() bool {
		return agent.Find(agent.WorkDir()+"/containers/caches", "-name 'task-*' -o -path '*/pins/*'") == ""
	})
}

// TestPackageCache lets the elements of arrays install a package with the real uv, and counts its downloads.
func TestPackageCache(t *testing.T) {
	testenv.NeedProgram(t, "/usr/bin/python3", "busybox")
	testenv.NeedRoot(t, "it runs containers")
	uv := testenv.Conda(t, "uv", "uv>=0.12.21")
	netns.Run(t, func(n *netns.Network) {
		c := netns.StartCluster(n, netns.Options{Masters: 1, Agents: 1})
		agent := c.Agents[0]
		var downloads atomic.Int32
		index := &http.Server{Handler: packageIndex(t, &downloads)}
		listener := agent.Listen("127.0.0.1:8000")
		go func() { _ = index.Serve(listener) }() // ends with the listener

		admin := c.AddUser(agent, "root", "--access=admin")
		admin.Succeeds(`mkdir -p image/usr/lib project script; cp -r "$(/usr/bin/python3 -c 'import os; print(os.path.dirname(os.__file__))')" image/usr/lib
			echo 'import tiny' | tee project/job.py >script/job.py; echo tiny >script/requirements.txt
			printf '[project]\nname = "p"\nversion = "1"\ndependencies = ["tiny"]\n' >project/pyproject.toml`)
		image, err := imagetest.WithPrograms(filepath.Join(c.Dir, "image"), "/usr/bin/python3", uv)
		check(t, err)
		check(t, imagetest.WriteFile(filepath.Join(c.Dir, "python.tar"), imagetest.Named{Image: image}))
		for dir, options := range map[string]string{"project": "", "script": "--with-requirements requirements.txt"} {
			admin.Succeeds(fmt.Sprintf("cd %s; mezzo run -d --upload --name=%[1]s --array=4 --user=1234 --read-only --network=host "+
				"-e UV_INDEX_URL=http://127.0.0.1:8000/simple -e UV_PYTHON=/usr/bin/python3 file://%s/python.tar %s run %s job.py", dir, c.Dir, uv, options))
		}
		if out, ok := admin.Run("mezzo queue wait project && mezzo queue wait script"); !ok {
			t.Fatal(out, admin.Succeeds("mezzo logs project.0; mezzo logs script.0"))
		}
		if n := downloads.Load(); n != 1 {
			t.Errorf("eight elements have downloaded the package %d times", n)
		}
		if found := agent.Find(agent.WorkDir()+"/slaves", "-name tiny.py -o -name pyvenv.cfg"); found != "" {
			t.Errorf("the sandboxes have environments:\n%s", found)
		}
	})
}

// packageIndex serves the Python package tiny as PyPI would.
func packageIndex(t *testing.T, downloads *atomic.Int32) http.Handler {
	const name, metadata = "/tiny-1-py3-none-any.whl", "Metadata-Version: 2.1\nName: tiny\nVersion: 1\n"
	var wheel bytes.Buffer
	w := zip.NewWriter(&wheel)
	for file, content := range map[string]string{
		"tiny.py": "", "tiny-1.dist-info/METADATA": metadata, "tiny-1.dist-info/RECORD": "tiny.py,,\n",
		"tiny-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
	} {
		f, err := w.Create(file)
		check(t, err)
		_, _ = io.WriteString(f, content) // it writes to memory
	}
	check(t, w.Close())
	answers := map[string]string{
		"/simple/tiny/": `<a href="` + name + `" data-core-metadata="true">tiny</a>`, name + ".metadata": metadata, name: wheel.String(),
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == name {
			downloads.Add(1)
		}
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Cache-Control", "max-age=3600, public")
		_, _ = io.WriteString(w, answers[r.URL.Path]) // uv reports a broken answer
	})
}
