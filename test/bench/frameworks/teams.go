package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mezzo/test/bench/frameworks/record"
)

// runInTeams runs a scenario through test/compat/programs, whose cluster of network namespaces exists only within a test. It saves
// the result in o.out.
func runInTeams(ctx context.Context, o *options, s *scenario, setup string) (*record.Result, error) {
	bin, binErr := filepath.Abs(o.bin)
	file, fileErr := filepath.Abs(filepath.Join(o.out, fmt.Sprintf("%s-%s-%d%s", s.name, setup, time.Now().Unix(), resultSuffix)))
	plan, err := json.Marshal(record.Plan{
		Jobs: s.jobs, CPUs: agentCPUs, Partitioned: setup == partitioned, MasterFlags: strings.Fields(o.masterFlags), Result: file,
	})
	if err := errors.Join(binErr, fileErr, err); err != nil {
		return nil, err
	}
	test := exec.CommandContext(ctx, "go", "test", "-vet=off", "-v", "-timeout=0", "-run=TestScenario", "-plan="+string(plan))
	test.Dir = "test/compat/programs"
	test.Env = append(os.Environ(), "MEZZO_BIN="+bin, "MEZZO_TEST_REQUIRED=1")
	test.Stdout, test.Stderr = os.Stdout, os.Stderr
	test.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	test.Cancel = func() error { return syscall.Kill(-test.Process.Pid, syscall.SIGKILL) } // `go test` passes on no signal
	if err := test.Run(); err != nil {
		return nil, fmt.Errorf("the scenario failed: %w", err)
	}
	r, err := record.Load(file)
	if err != nil {
		return nil, fmt.Errorf("the scenario was skipped: %w", err)
	}
	r.Scenario, r.Setup = s.name, setup
	return r, r.Save(file)
}
