package programs

import (
	"fmt"
	"testing"

	"mezzo/images/imagetest/apps"
	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
	"mezzo/test/harness/netns"
)

// TestDagsterPipes follows the page's example, and then lets its program fail.
func TestDagsterPipes(t *testing.T) {
	testenv.Long(t)
	withSite(t, netns.Options{Masters: 1, Agents: 1}, []apps.App{apps.Dagster}, func(s *site) {
		m := s.addTeam("etl", apps.Image(t, apps.Dagster))
		run := m.example("dagster", "run", "dagster", fmt.Sprintf("PYTHONPATH=%s %s -m dagster", apps.Packages(t, apps.Dagster), native.Python))
		s.Write("assets.py", m.example("dagster", "assets.py"))
		m.start("%s", run)
		m.awaitEnd()
		s.Expect("Dagster's output", m.command.Output(), `INFO .*the sum is 5050`, `ASSET_MATERIALIZATION - `, `RUN_SUCCESS`)
		m.checkNoLine(m.command.Output(), `ApiException|Traceback|did not receive`)

		s.Write("assets.py", m.example("dagster", "assets.py", "pipes.report_asset_materialization", "1/0; print"))
		m.start("! {\n%s}", run)
		m.awaitEnd()
		s.Expect("Dagster's output", m.command.Output(), `ZeroDivisionError`, `STEP_FAILURE`)
	})
}
