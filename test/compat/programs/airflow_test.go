package programs

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/api/mezzo/views"
	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
	"mezzo/test/harness/workloads"
)

// buildahStorage makes buildah keep its images on a host's disk, which is the argument.
const buildahStorage = `[storage]
driver = "overlay"
graphroot = "%[1]s/graph"
runroot = "%[1]s/run"
`

// airflowVariables ends the page's Dockerfile. The first line is what the image apache/airflow has, the second is for the DAG, and the
// rest is for a busy machine.
const airflowVariables = `ENV AIRFLOW__CORE__LOAD_EXAMPLES=False \
	GATE=%s TASKS=%d \
	AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT=600 AIRFLOW__DAG_PROCESSOR__DAG_FILE_PROCESSOR_TIMEOUT=600 \
	AIRFLOW__WORKERS__EXECUTION_API_TIMEOUT=120
`

// startAirflowExample writes the page's files, runs its commands, and returns the password of Airflow's user.
func (m *team) startAirflowExample(w work) (password string) {
	s := m.site
	s.Write("jobs/airflow/Dockerfile", m.example("airflow", "Dockerfile")+fmt.Sprintf(airflowVariables, m.gateURL(), w.tasks))
	for _, name := range []string{"start.sh", "pod.yaml"} {
		s.Write("jobs/airflow/"+name, m.example("airflow", name))
	}
	storage := s.Write("storage.conf", fmt.Sprintf(buildahStorage, m.Host.Disk))
	builder := m.With("MEZZO_BUILDER=buildah").With("BUILDAH_ISOLATION=chroot").With("CONTAINERS_STORAGE_CONF=" + storage)
	builder = builder.With("TMPDIR=" + m.Host.Disk)
	archive := "oci-archive:" + strings.TrimPrefix(apps.Image(s.t, apps.Airflow), "file://")
	m.command = builder.Spawn("set -e; buildah tag $(buildah pull -q " + archive + ") docker.io/apache/airflow:3.3.2\n" +
		"cd jobs/airflow\n" + m.example("airflow", "run"))
	s.until("the page's commands have ended", m.command.Ended)
	s.checkCommands()

	var found []string
	s.until("Airflow has printed the password", func() bool {
		found = regexp.MustCompile(`Password for user 'admin': (\w+)`).FindStringSubmatch(m.Succeeds("mezzo logs airflow"))
		if len(m.tasks("active", "airflow")) == 0 {
			s.t.Fatal("Airflow's servers have ended")
		}
		return found != nil
	})
	return found[1]
}

// TestAirflow follows the page's example, and runs the DAG "failures" of testdata/airflow/dags with the KubernetesExecutor.
func TestAirflow(t *testing.T) {
	testenv.Long(t)
	testenv.NeedProgram(t, "buildah")
	withSite(t, netns.Options{Masters: 1, Agents: 2}, []apps.App{apps.Airflow}, func(s *site) {
		m, w := &team{Shell: s.AddTeam(s.AddHost("laptop", diskMiB), "etl"), site: s}, work{tasks: 2}
		s.teams = append(s.teams, m)
		release := s.gate.Hold(m.Name, workloads.StepTask)
		m.start("%s", m.runDAG("failures", m.startAirflowExample(w)))
		m.awaitStep(workloads.StepTask, w.tasks)
		if running, early := m.tasks("active", "-square"), m.tasks("active,ended", "-total-"); len(running) != w.tasks || len(early) != 0 {
			t.Errorf("want a task for each square and none for their total, got %v and %v", running, early)
		}
		release()
		m.awaitEnd()

		output := m.command.Output()
		m.checkResult(output, w)
		s.Expect("the states", output, `^run: failed$`, `^square1: success$`, `^square2: success$`, `^total: success$`,
			`^fail: failed$`, `^never: upstream_failed$`, `^crash: failed$`)
		m.checkNoLine(m.Succeeds("mezzo logs airflow"), `ApiException|kubernetes\.\S*exceptions`)
		crashed := m.tasks("failed", "-crash-")
		if !slices.ContainsFunc(crashed, func(t views.Task) bool { return t.ExitCode != nil && *t.ExitCode == 3 }) {
			t.Errorf("the failed tasks of crash are %v, want the exit code 3", crashed)
		}
	})
}

// operatorPod runs the DAG "hello" with a driver's token, as a pod of the KubernetesExecutor would. Its argument is the image.
const operatorPod = `
apiVersion: v1
kind: Pod
metadata: {name: worker}
spec:
  restartPolicy: Never
  serviceAccountName: driver
  containers:
    - name: base
      image: %s
      command: [sh, -c, "airflow db migrate && airflow dags test hello"]
      resources: {requests: {memory: 1Gi}}
      env:
        - {name: AIRFLOW__CORE__LOAD_EXAMPLES, value: "False"}
        - {name: AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT, value: "600"}
      volumeMounts: [{name: dags, mountPath: /opt/airflow/dags}]
  volumes: [{name: dags, configMap: {name: dags}}]
`

// TestPodOperator runs the page's KubernetesPodOperator with a driver's token. It then runs one whose pod fails, with a kubeconfig.
func TestPodOperator(t *testing.T) {
	testenv.Long(t)
	kubectl := testenv.Conda(t, "kubectl", "kubernetes-client=1.34.3")
	withSite(t, netns.Options{Masters: 1, Agents: 1}, []apps.App{apps.Airflow}, func(s *site) {
		m := s.addTeam("etl", apps.Image(t, apps.Airflow))
		m.Shell = m.With("KUBECONFIG=mezzo.kubeconfig")
		dag := s.Write("hello.py", m.example("airflow", "operator.py", "busybox", m.image))
		m.Succeeds(fmt.Sprintf("mezzo context kubeconfig > $KUBECONFIG && %s create cm dags --from-file=%s --dry-run=client -o json | "+
			"%[1]s apply -f - -f %[3]s", kubectl, dag, s.Write("worker.yaml", fmt.Sprintf(operatorPod, m.image))))
		s.until("the worker has ended", func() bool { return strings.Contains(m.Succeeds(kubectl+" get po worker -o json"), `"terminated"`) })
		output := m.Succeeds(kubectl + " logs worker")
		s.Expect("the task's log", output, `\[base\] six times seven is 42`)
		m.checkNoLine(output, `ApiException|Traceback`)
		s.Expect("the pods", m.Succeeds(kubectl+" get po --no-headers"), `\Aworker +0/1 +Completed .*\n\z`)

		s.Write("airflow/dags/hello.py", m.example("airflow", "operator.py", "busybox", m.image,
			"$((6*7))", "$((6*7)); exit 3", "cmds=", `config_file="mezzo.kubeconfig", in_cluster=False, cmds=`))
		m.start("export AIRFLOW_HOME=$PWD/airflow AIRFLOW__CORE__LOAD_EXAMPLES=False AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT=600 PYTHONPATH=%s; "+
			"%s -m airflow db migrate && ! %[2]s -m airflow dags test hello", apps.Packages(t, apps.Airflow), native.Python)
		m.awaitEnd()
		s.Expect("the task's log", m.command.Output(), `\[base\] six times seven is 42`, `returned a failure`)
		m.checkNoLine(m.command.Output(), `ApiException`)
	})
}
