package frameworks

import (
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"mezzo/images/imagetest"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// TestNextflow follows docs/frameworks/nextflow.md.
func TestNextflow(t *testing.T) {
	testenv.Long(t)
	home := installation(t, "MEZZO_TEST_NEXTFLOW", "nextflow")
	kubectl := testenv.Conda(t, "kubectl", "kubernetes-client=1.34.3")
	netns.Run(t, func(n *netns.Network) {
		l := startLab(t, n, "nextflow", home)
		n.Client.Run("install", kubectl, n.Dir+"/bin")
		l.pushImage()
		l.succeeds(l.example("claim"))
		l.save("nextflow.config", l.example("nextflow.config", "ubuntu:24.04", labImage)+l.example("reserved"))
		l.save("main.nf", l.example("main.nf"))

		// By default, Nextflow gives up after 4 retries.
		outlastsDefault := func(*netns.Process) bool { return strings.Contains(l.succeeds("cat .nextflow.log"), "(attempt=5)") }
		n.Expect("Nextflow's log", l.runThroughFailures(outlastsDefault)+l.succeeds("cat .nextflow.log"), "Execution is retried")
		if jobs := l.Mezzo("queue", "history", "--team=lab", "-o", "json"); strings.Count(jobs, `"preemptible"`) != strings.Count(jobs, `"id"`)-1 {
			t.Errorf("all jobs but that of TOTAL must be preemptible:\n%s", jobs)
		}
		l.runUntilInterrupted()
		l.runUntilRevoked("code=401")
	})
}

// TestSnakemake follows docs/frameworks/snakemake.md.
func TestSnakemake(t *testing.T) {
	testenv.Long(t)
	venv := installation(t, "MEZZO_TEST_SNAKEMAKE", "snakemake")
	netns.Run(t, func(n *netns.Network) {
		l := startLab(t, n, "snakemake", venv+"/bin")
		l.pushImage(l.addPython(venv)...)
		profile := l.example("profile/config.yaml", "registry.example/pipeline:1", labImage)
		l.save("profile/config.yaml", profile)
		for _, name := range []string{"profile/status", "profile/cancel", "Snakefile"} {
			l.save(name, l.example(name))
		}

		l.runThroughFailures(func(p *netns.Process) bool { return strings.Contains(p.Output(), "no master answers") })
		l.runUntilInterrupted()
		job := l.runUntilRevoked("no longer accepts your credentials")

		l.Mezzo("user", "unlock", labAccount)
		n.Expect("the state of the job that was left", l.succeeds("profile/status "+job), `\Arunning$`)
		l.succeeds("profile/cancel " + job)
		l.Until("the job has failed", func() bool { return l.succeeds("profile/status "+job) == "failed\n" })
		l.succeeds("! profile/status unknown-0123456789ab")

		l.asAdmin(l.example("host-account"))
		_, others, _ := strings.Cut(profile, labImage+" sh\n")
		others = strings.Replace(others, "shared-fs-usage", "# shared-fs-usage", 1)
		l.save("profile/config.yaml", "executor: cluster-generic\n"+l.example("host-submit")+others)
		l.awaitSuccess(l.start(l.example("run")))
		l.checkResults()
		n.Expect("the command's output", l.succeeds(l.example("host-command")), fmt.Sprintf(`\A%d results/total$`, len(l.counts)))

		l.Mezzo("team", "leave", "lab", labAccount)
		l.succeeds("! profile/status " + job) // otherwise Snakemake would wait forever
	})
}

const (
	labAccount = "ann-pipelines"
	labImage   = "upload://pipeline:1"
	labProject = "/mnt/lab/words"
	annUID     = "4321" // also her group. The image does not know it.
)

// labSetup gives the client the Unix user ann and the shared storage. Hosts that boot later inherit both. $0 is the binary.
const labSetup = `
grep -v '^ann:' /etc/passwd >passwd; echo ann:x:` + annUID + `:` + annUID + `::$PWD/ann:/bin/sh >>passwd; mount --bind passwd /etc/passwd
grep -v '^ann:' /etc/group >group; echo ann:x:` + annUID + `: >>group; mount --bind group /etc/group
install -d -o ann -g ann ann storage
mount -t tmpfs -o mode=755 mnt /mnt; mkdir /mnt/lab; mount --bind storage /mnt/lab
install -D "$0" bin/mezzo`

// trappingUniq is the image's uniq. The one call that finds the file trap writes a wrong line, and then never ends.
const trappingUniq = `#!/bin/sh
if mv /mnt/lab/trap /mnt/lab/sprung 2>/dev/null; then
	echo 999 half-written
	echo "$MESOS_TASK_ID" >/mnt/lab/trapped
	exec sleep 100000
fi
exec /bin/busybox uniq "$@"
`

// lab is a secured cluster with shared storage, on which ann, a member of the team lab, follows the page of a workflow tool.
type lab struct {
	*netns.Cluster
	t      *testing.T
	tool   string         // the name of the page
	path   string         // ann's PATH
	secret string         // of labAccount
	inputs int            // the number of input files
	counts map[string]int // how often each word occurs in them
}

// startLab starts the cluster, and follows the page until the pipelines' account has logged in. bin contains the tool.
func startLab(t *testing.T, n *netns.Network, tool, bin string) *lab {
	n.Client.Run("sh", "-ec", "cd "+n.Dir+labSetup, n.Binary)
	options := netns.Options{Masters: 1, Agents: 2, Resources: "cpus:4;mem:8192;disk:1000", AgentFlags: []string{"--shared_paths=/mnt/lab"}}
	l := &lab{Cluster: netns.StartCluster(n, options), t: t, tool: tool, counts: map[string]int{}}
	l.path = n.Dir + "/bin:" + bin + ":/usr/bin:/bin"
	l.asAdmin("mezzo team add lab; mezzo team add web; chmod 644 " + n.Dir + "/authority.crt; install -d -o ann -g ann " + labProject)
	password := strings.TrimSpace(l.Mezzo("user", "add", "ann", "--team=lab"))
	l.succeeds(fmt.Sprintf("echo %s | mezzo login --master=m1:5050 --ca-cert=%s/authority.crt ann", password, n.Dir))

	l.secret = strings.Fields(l.asAdmin(l.example("account")))[0]
	l.succeeds("echo " + l.secret + " | " + strings.TrimSpace(l.example("login", "h1", "m1")))
	l.addInput()
	l.addInput()
	return l
}

func (l *lab) example(block string, changes ...string) string {
	l.t.Helper()
	return testenv.Example(l.t, "../../../docs/frameworks/"+l.tool+".md", block, changes...)
}

// asAdmin runs a script as the cluster's admin, and returns its stdout.
func (l *lab) asAdmin(script string) string {
	l.t.Helper()
	return l.Client.Sh("PATH=" + l.path + "\n" + strings.ReplaceAll(script, "sudo ", ""))
}

// start starts a script as ann, in the pipeline's directory.
func (l *lab) start(script string) *netns.Process {
	return l.Client.Spawn("setpriv", "--reuid=ann", "--regid=ann", "--clear-groups", "env", "--chdir="+labProject, "HOME="+l.Dir+"/ann",
		"PATH="+l.path, "NXF_OPTS="+cheapJVM, "NXF_OFFLINE=true", "NXF_ANSI_LOG=false", "sh", "-ec", script)
}

// succeeds runs a script as ann, and returns its stdout.
func (l *lab) succeeds(script string) string {
	l.t.Helper()
	p := l.start(script)
	if p.Wait() != 0 {
		l.t.Fatalf("%s has failed:\n%s", script, p.Output())
	}
	return p.Stdout.String()
}

// save writes a file of the pipeline, as ann.
func (l *lab) save(name, text string) {
	l.t.Helper()
	l.succeeds(fmt.Sprintf("mkdir -p %s; cat >%s <<'END OF FILE'\n%sEND OF FILE", filepath.Dir(name), name, text))
}

// addInput adds a file with 2,000 words.
func (l *lab) addInput() {
	l.inputs++
	var text strings.Builder
	for i := range 2000 {
		word := "w" + strconv.Itoa(i*i%(90+l.inputs))
		l.counts[word]++
		text.WriteString(word + " ")
	}
	l.save(fmt.Sprintf("in/%d.txt", l.inputs), text.String()+"\n")
}

// addPython copies a virtual environment and Python's library into the image's files. It returns the programs and the extension
// modules, whose libraries the image needs too.
func (l *lab) addPython(venv string) []string {
	const script = `stdlib=$($1 -c 'import os; print(os.path.dirname(os.__file__))')
		mkdir -p root/usr/bin
		tar -c --exclude='config-*' --exclude=test "$stdlib" "$0" 2>/dev/null | tar -C root -x
		printf '#!/bin/sh\nexec %s/bin/python "$@"\n' "$0" | install /dev/stdin root/usr/bin/python
		find "$stdlib/lib-dynload" "$0" -name '*.so'`
	return append(strings.Fields(l.Client.Run("sh", "-ec", "cd "+l.Dir+"; "+script, venv, native.Python)), native.Python)
}

// pushImage uploads labImage, which has busybox, bash, trappingUniq and further programs of this machine.
func (l *lab) pushImage(programs ...string) {
	root, archive := filepath.Join(l.Dir, "root"), filepath.Join(l.Dir, "image.tar")
	l.Client.Run("install", "-D", l.Write("uniq", trappingUniq), root+"/usr/local/bin/uniq")
	image, err := imagetest.WithPrograms(root, append(programs, "/bin/bash")...)
	if err == nil {
		err = imagetest.WriteFile(archive, imagetest.Named{Image: image})
	}
	if err != nil {
		l.t.Fatal(err)
	}
	l.Client.Run("chmod", "644", archive)
	l.succeeds("mezzo image push " + archive + " pipeline:1")
}

// until waits for a condition. It gives up as soon as the pipeline has ended.
func (l *lab) until(pipeline *netns.Process, what string, met func() bool) {
	l.t.Helper()
	l.Until(what, func() bool {
		if pipeline.Ended() {
			l.t.Fatalf("the pipeline has ended before %s:\n%s", what, l.report(pipeline))
		}
		return met()
	})
}

// report returns the output of the pipeline and of its tasks.
func (l *lab) report(pipeline *netns.Process) string {
	const script = "export MEZZO_TEAM=lab; mezzo queue history; for id in $(mezzo ps -aq); do mezzo logs --tail=20 $id || true; done 2>&1"
	return pipeline.Output() + l.asAdmin(script)
}

func (l *lab) awaitSuccess(pipeline *netns.Process) {
	l.t.Helper()
	if pipeline.Wait() != 0 {
		l.t.Fatalf("the pipeline has failed:\n%s", l.report(pipeline))
	}
}

// startTrapped starts the page's pipeline, and returns once one of its jobs is stuck in trappingUniq.
func (l *lab) startTrapped() (pipeline *netns.Process, job string) {
	l.succeeds("rm -f ../trapped ../sprung; touch ../trap")
	pipeline = l.start(l.example("run", l.tool+" ", "exec "+l.tool+" ")) // so that signals reach the tool
	l.until(pipeline, "a job is trapped", func() bool {
		id, _ := os.ReadFile("/mnt/lab/trapped") // it does not exist at first
		job = strings.TrimSpace(string(id))
		return job != ""
	})
	return pipeline, job
}

// runThroughFailures checks that the pipeline gives the right results without any token, although a job is preempted, and the master
// is down until missed returns true. It returns the pipeline's output.
func (l *lab) runThroughFailures(missed func(pipeline *netns.Process) bool) string {
	// A lock ends an account's tokens for good, as 12 hours would.
	l.succeeds("mezzo logout")
	l.asAdmin("mezzo user lock ann; mezzo user lock " + labAccount + "; mezzo user unlock " + labAccount)

	pipeline, job := l.startTrapped()
	l.Expect("the trapped job", l.Mezzo("queue", "--team=lab", job), "preemptible")
	// The agents stop their borrowers when an ordinary job reserves all CPUs.
	l.Mezzo("run", "--team=web", "-d", "--name=owner", "--array=2", "--cpus=4", "--mem=64", l.Busybox(), "sleep", "100000")
	preempted := regexp.MustCompile("task_id=" + job + " .*REASON_CONTAINER_PREEMPTED")
	l.until(pipeline, "the job is preempted", func() bool { return preempted.MatchString(l.Masters[0].Log()) })
	l.Masters[0].Kill() // the owner has all CPUs, so the pipeline can't end meanwhile
	l.until(pipeline, "it has missed the master", func() bool { return missed(pipeline) })
	l.Masters[0].Start()
	l.Leader()
	l.asAdmin("mezzo queue kill --team=web owner")
	l.awaitSuccess(pipeline)
	l.checkResults()
	return pipeline.Output()
}

// checkResults checks the counts, that all files belong to ann, and that none contains the secret.
func (l *lab) checkResults() {
	l.t.Helper()
	got := map[string]int{}
	for pair := range slices.Chunk(strings.Fields(l.succeeds("cat results/total")), 2) {
		got[pair[0]], _ = strconv.Atoi(pair[len(pair)-1]) // a wrong line shows in the result
	}
	if !maps.Equal(got, l.counts) {
		l.t.Errorf("the counts are %v, want %v", got, l.counts)
	}
	if foreign := l.Client.Find("/mnt/lab", "! -user ann -print -o ! -group ann -print"); foreign != "" {
		l.t.Errorf("these files don't belong to ann:\n%s", foreign)
	}
	encoded := base64.StdEncoding.EncodeToString([]byte(labAccount + ":" + l.secret))
	l.succeeds(fmt.Sprintf("! grep -rlF -e %s -e %s /mnt/lab", l.secret, encoded))
}

// runUntilInterrupted checks that Ctrl-C ends the jobs of a run with a further input.
func (l *lab) runUntilInterrupted() {
	l.addInput()
	pipeline, job := l.startTrapped()
	pipeline.Signal(syscall.SIGINT)
	pipeline.Wait()
	l.Until("the job is killed", func() bool { return strings.Contains(l.Mezzo("queue", "--team=lab", job), "KILLED") })
}

// runUntilRevoked locks the account during a run. The pipeline must fail with a message, although its trapped
// job still runs. runUntilRevoked returns that job.
func (l *lab) runUntilRevoked(message string) string {
	pipeline, job := l.startTrapped()
	l.Mezzo("user", "lock", labAccount)
	if code := pipeline.Wait(); code <= 0 {
		l.t.Errorf("the pipeline has ended with the code %d, want a failure", code)
	}
	l.Expect("the pipeline's output", pipeline.Output(), message)
	return job
}
