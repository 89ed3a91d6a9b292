package executor

// Goal: the environment that a Mesos or mezzo agent sets is parsed correctly, and errors name the
// invalid variable. Method: each case changes one variable of a valid environment.

import (
	"errors"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"mezzo/api/errs"
)

// goodEnv returns a valid environment. The env… constants are the names of the MESOS_… variables.
func goodEnv() map[string]string {
	return map[string]string{
		envAgent: "10.0.0.1:5051", envFramework: "m-0001", envExecutor: "e", envDirectory: "/var/lib/x", envSandbox: "/mnt/mesos/sandbox",
		envCheckpoint: "1", envRecovery: "15mins", envBackoff: "2secs", envGrace: "5secs", envToken: "a.b-c",
	}
}

// TestFromEnv checks that each variable ends up in the right Config field.
func TestFromEnv(t *testing.T) {
	got, err := fromEnv(func(name string) string { return goodEnv()[name] })
	if err != nil {
		t.Fatal(err)
	}
	want := Config{
		Agent: "10.0.0.1:5051", Framework: "m-0001", Executor: "e", Directory: "/var/lib/x", Sandbox: "/mnt/mesos/sandbox",
		Checkpoint: true, RecoveryTimeout: 15 * time.Minute, SubscriptionBackoffMax: 2 * time.Second,
		ShutdownGracePeriod: 5 * time.Second, Token: "a.b-c",
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// TestFromEnvRefuses checks the errors for invalid and missing variables.
func TestFromEnvRefuses(t *testing.T) {
	for _, tc := range []struct{ name, value, wantText string }{
		{envAgent, "", `MESOS_AGENT_ENDPOINT: agent "" is not host:port: invalid`},
		{envAgent, "10.0.0.1", "is not host:port"},
		{envAgent, ":5051", "is not host:port"},
		{envAgent, "h:99999", "is not host:port"},
		{envAgent, "h/x?:1", "is not host:port"},
		{envFramework, "", "MESOS_FRAMEWORK_ID: framework id is empty"},
		{envExecutor, "../x", "MESOS_EXECUTOR_ID: executor id"},
		{envCheckpoint, "perhaps", `MESOS_CHECKPOINT: "perhaps" must be 1 or 0`},
		{envRecovery, "soon", "MESOS_RECOVERY_TIMEOUT: want a time"},
		{envBackoff, "-2secs", `MESOS_SUBSCRIPTION_BACKOFF_MAX: "-2secs" must not be negative`},
		{envGrace, "5", "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD: want a time"},
		{envToken, "a\nb", "MESOS_EXECUTOR_AUTHENTICATION_TOKEN: token must not contain"},
	} {
		env := maps.Clone(goodEnv())
		env[tc.name] = tc.value
		_, err := fromEnv(func(name string) string { return env[name] })
		if !errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), tc.wantText) {
			t.Errorf("%s=%q: error %v, want %q", tc.name, tc.value, err, tc.wantText)
		}
	}
	_, err := fromEnv(func(string) string { return "" })
	for _, name := range []string{envAgent, envFramework, envExecutor} {
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("empty environment: %v does not name %s", err, name)
		}
	}
}

// TestDefaults checks that unset durations get their defaults and an explicit zero does not.
func TestDefaults(t *testing.T) {
	cfg, err := fromEnv(func(name string) string {
		return map[string]string{envAgent: "[::1]:5051", envFramework: "f", envExecutor: "e", envGrace: "0ns"}[name]
	})
	if err != nil || cfg.Checkpoint {
		t.Fatalf("fromEnv = %v, %v; want a Config without Checkpoint", cfg, err)
	}
	cfg.setDefaults()
	if cfg.RecoveryTimeout != 15*time.Minute || cfg.SubscriptionBackoffMax != 2*time.Second || cfg.MinBackoff != 100*time.Millisecond {
		t.Errorf("got %+v, want the default recovery timeout and backoffs", cfg)
	}
	// Zero means "unset" in a Config, so fromEnv stores an explicit zero as 1ns.
	if cfg.ShutdownGracePeriod != time.Nanosecond {
		t.Errorf("a grace period of zero became %v, want 1ns", cfg.ShutdownGracePeriod)
	}
}

// TestTokenIsNotInherited checks that FromEnv removes the token from the environment, which tasks
// would inherit.
func TestTokenIsNotInherited(t *testing.T) {
	for name, value := range goodEnv() {
		t.Setenv(name, value)
	}
	cfg, err := FromEnv()
	if err != nil || cfg.Token != "a.b-c" {
		t.Errorf("token %q, %v", cfg.Token, err)
	}
	if _, found := os.LookupEnv(envToken); found {
		t.Error("token is still in the environment")
	}
}

// TestNewRefuses checks that New rejects an incomplete Config and a malformed token.
func TestNewRefuses(t *testing.T) {
	for _, cfg := range []Config{{}, {Agent: "h:1", Framework: "f"}, {Agent: "h:1", Framework: "f", Executor: "e", Token: "a b"}} {
		if _, err := New(cfg); !errors.Is(err, errs.Invalid) {
			t.Errorf("New(%+v) = %v", cfg, err)
		}
	}
}
