package programs

import (
	"slices"
	"testing"

	"mezzo/api/views"
	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/netns"
)

// TestAirflow runs the DAG "failures" of testdata/airflow/dags with the KubernetesExecutor.
func TestAirflow(t *testing.T) {
	testenv.Long(t)
	withSite(t, netns.Options{Masters: 1, Agents: 2}, []apps.App{apps.Airflow}, func(s *site) {
		m, w := s.addTeam("etl", apps.Image(t, apps.Airflow)), work{tasks: 2, workers: 4, cpus: 1}
		release := s.gate.hold(m.Name, stepTask)
		m.startDAG("failures", w)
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
