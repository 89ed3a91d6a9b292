package daemons

import (
	"net"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// AgentArgs returns the command line of an agent on this machine, with a private containerd and without resource limits.
// masters is its --master, and work its --work_dir. flags add to the defaults, or replace them.
func AgentArgs(masters, work string, flags ...string) []string {
	return append([]string{"agent"}, native.WithDefaults(flags, "--master="+masters, "--work_dir="+work, "--ip=127.0.0.1",
		"--port="+testenv.FreePort(), "--isolation=none", "--containerd=private", "--resources=cpus:8;mem:4096",
		"--registration_backoff_factor=50ms")...)
}

// LaunchAgent starts an agent with AgentArgs. When the test ends, it stops the agent, its containerd and its shims.
func LaunchAgent(t *testing.T, masters, work string, flags ...string) *native.Process {
	t.Helper()
	return launchAgentAs(t, native.Binary(t), masters, work, flags...)
}

func launchAgentAs(t *testing.T, bin, masters, work string, flags ...string) *native.Process {
	t.Helper()
	agent := native.LaunchAs(t, bin, AgentArgs(masters, work, flags...)...)
	t.Cleanup(func() { StopAgentAndContainerd(t, agent, work) })
	return agent
}

// PortFlag returns the --port flag of a daemon that listens on addr.
func PortFlag(addr string) string {
	_, port, _ := net.SplitHostPort(addr) // addr comes from FreeAddrs
	return "--port=" + port
}
