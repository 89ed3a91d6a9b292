package clients

// These tests check that unmodified Mesos client libraries can log in to a cluster that requires
// authentication. Their frameworks set no principal in FrameworkInfo, so a principal that the
// master reports must come from the login.

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/harness/native"
)

// startClusterWithLogin starts a cluster in which the principal "web" has the secret "w". Its ACL
// grants web what the test frameworks' tasks need: the host's files, the root user, and images from
// file:// archives.
func startClusterWithLogin(t *testing.T) *native.Cluster {
	t.Helper()
	credentials := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(credentials, []byte("web w\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return native.Start(t, "--credentials="+credentials,
		`--acls={"use_host": [{"principals": {"values": ["web"]}, "features": {"values": ["files", "root", "archives", "network"]}}]}`)
}

// checkLoggedIn checks that exactly one framework has ended, and that it belonged to web.
func checkLoggedIn(t *testing.T, c *native.Cluster) {
	t.Helper()
	var state struct {
		Ended []struct{ Principal string } `json:"completed_frameworks"`
	}
	testenv.Until(t, "the framework has ended", func() bool {
		return c.Get(t.Context(), "http://"+c.Master+"/state", &state) == nil && len(state.Ended) > 0
	})
	if len(state.Ended) != 1 || state.Ended[0].Principal != "web" {
		t.Errorf("the frameworks belonged to %v, want exactly one, with principal web", state.Ended)
	}
}

// TestMesosGoLogin checks that mesos-go logs in with HTTP basic authentication, and reports a wrong
// secret.
func TestMesosGoLogin(t *testing.T) {
	c := startClusterWithLogin(t)
	bin := buildMesosGo(t, "mesosgo")
	withSecret := func(secret string) *exec.Cmd {
		return exec.CommandContext(timeoutContext(t), bin, "-master="+c.Master, "-image="+c.Image, "-principal=web", "-secret="+secret)
	}
	if out, err := withSecret("wrong").CombinedOutput(); err == nil || !strings.Contains(string(out), "wrong user name or secret") {
		t.Errorf("with a wrong secret: %v, %s", err, out)
	}
	run(t, withSecret("w"))
	checkLoggedIn(t, c)
}

// TestPymesosLogin checks that pymesos logs in with a principal and a secret.
func TestPymesosLogin(t *testing.T) {
	c := startClusterWithLogin(t)
	runPymesos(t, c, "web", "w")
	checkLoggedIn(t, c)
}

// TestJavaLogin checks that Mesos's Java driver logs in over TLS, using mezzo's libmesos. The master
// listens on 127.0.0.2 to force TLS: it accepts plain HTTP only if both ends have the same address,
// and connections to 127.0.0.2 come from 127.0.0.1.
func TestJavaLogin(t *testing.T) {
	classpath := native.Jars(t, "org.apache.mesos:mesos:1.11.0", "com.google.protobuf:protobuf-java:3.5.0")
	classpath += ":" + native.Compile(t, classpath, "testdata/jvm/Login.java")
	// The empty --allow_plaintext exempts no network from TLS.
	m := native.StartMaster(t, "127.0.0.2", `{"principal": "web", "secret": "w"}`, "--allow_plaintext=")
	for _, row := range []struct{ tls, secret, want string }{
		{"false", "w", "this port needs TLS"},
		{"true", "wrong", "wrong user name or secret"},
		{"true", "w", "DRIVER_STOPPED"}, // success: Login.java stops the driver once it is registered
	} {
		cmd := exec.CommandContext(timeoutContext(t), "java", "-cp", classpath, "Login", m.Addr, "web", row.secret)
		cmd.Env = append(os.Environ(), "MESOS_NATIVE_JAVA_LIBRARY="+native.Libmesos(t),
			"LIBPROCESS_SSL_ENABLED="+row.tls, "LIBPROCESS_SSL_CA_FILE="+m.Authority)
		if out := run(t, cmd); !strings.Contains(out, row.want) {
			t.Errorf("%+v: %s", row, out)
		}
	}
}
