package programs

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"mezzo/api/views"
	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/netns"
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
		release := s.gate.hold(m.Name, stepTask)
		m.start("%s", m.runDAG("failures", m.startAirflowExample(w)))
		m.awaitStep(stepTask, w.tasks)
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
