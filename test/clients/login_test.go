package clients

// Goal: Mesos's client libraries log in to a closed cluster, unmodified. Method: each registers a framework
// that names no principal. The master then shows the principal that the library logged in with.

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// withLogin starts a cluster in which web can log in with the secret w.
func withLogin(t *testing.T) *native.Cluster {
	t.Helper()
	credentials := filepath.Join(t.TempDir(), "credentials")
	if err := os.WriteFile(credentials, []byte("web w\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return native.Start(t, "--credentials="+credentials,
		`--acls={"use_host": [{"principals": {"values": ["web"]}, "features": {"values": ["files", "root", "archives"]}}]}`)
}

// wantLoggedIn checks that exactly one framework has ended, and that it belonged to web.
func wantLoggedIn(t *testing.T, c *native.Cluster) {
	t.Helper()
	var state struct {
		Ended []struct{ Principal string } `json:"completed_frameworks"`
	}
	testenv.Until(t, "the framework has ended", func() bool {
		return c.Get(t.Context(), "http://"+c.Master+"/state", &state) == nil && len(state.Ended) > 0
	})
	if len(state.Ended) != 1 || state.Ended[0].Principal != "web" {
		t.Errorf("the frameworks belonged to %v, want one of web", state.Ended)
	}
}

func TestMesosGoLogin(t *testing.T) {
	c := withLogin(t)
	bin := mesosGo(t, "mesosgo")
	with := func(secret string) *exec.Cmd {
		return exec.CommandContext(deadline(t), bin, "-master="+c.Master, "-image="+c.Image, "-principal=web", "-secret="+secret)
	}
	if out, err := with("wrong").CombinedOutput(); err == nil || !strings.Contains(string(out), "wrong principal or secret") {
		t.Errorf("with a wrong secret: %v, %s", err, out)
	}
	run(t, with("w"))
	wantLoggedIn(t, c)
}

func TestPymesosLogin(t *testing.T) {
	c := withLogin(t)
	runPymesos(t, c, "web", "w")
	wantLoggedIn(t, c)
}

// TestJavaLogin also needs TLS: the master accepts plain HTTP only if both ends have the same address, and
// connections to 127.0.0.2 come from 127.0.0.1.
func TestJavaLogin(t *testing.T) {
	classpath := native.Jars(t, "org.apache.mesos:mesos:1.11.0", "com.google.protobuf:protobuf-java:3.5.0")
	classpath += ":" + native.Compile(t, classpath, "testdata/jvm/Login.java")
	m := native.StartMaster(t, "127.0.0.2", `{"principal": "web", "secret": "w"}`, "--allow_plaintext=")
	for _, row := range []struct{ tls, secret, want string }{
		{"false", "w", "this port needs TLS"},
		{"true", "wrong", "wrong principal or secret"},
		{"true", "w", "DRIVER_STOPPED"},
	} {
		cmd := exec.CommandContext(deadline(t), "java", "-cp", classpath, "Login", m.Addr, "web", row.secret)
		cmd.Env = append(os.Environ(), "MESOS_NATIVE_JAVA_LIBRARY="+native.Libmesos(t),
			"LIBPROCESS_SSL_ENABLED="+row.tls, "LIBPROCESS_SSL_CA_FILE="+m.Authority)
		if out := run(t, cmd); !strings.Contains(out, row.want) {
			t.Errorf("%+v: %s", row, out)
		}
	}
}
