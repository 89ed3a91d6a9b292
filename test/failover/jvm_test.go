package failover

import (
	"os"
	"path/filepath"
	"testing"

	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// TestJavaDrivers checks that a framework built on Mesos's old Java drivers runs unchanged with
// several releases of the Mesos jar, and survives the restart of the master and the agent. The
// tasks of testdata/jvm/Drivers.java keep running until the test creates a file, after both
// restarts.
func TestJavaDrivers(t *testing.T) {
	for _, mesos := range []struct{ classes, protobuf string }{{"0.21.0", "2.5.0"}, {"1.4.3", "3.5.0"}, {"1.11.0", "3.5.0"}} {
		t.Run(mesos.classes, func(t *testing.T) {
			classpath := native.Jars(t, "org.apache.mesos:mesos:"+mesos.classes, "com.google.protobuf:protobuf-java:"+mesos.protobuf)
			classes := native.Compile(t, classpath, "testdata/jvm/Drivers.java")
			masters := launchMasters(t, freeAddrs(t, 1))
			masters.awaitLeader()
			s := newTestClusterWith(t, masters.addrs[0], native.Binary(t))
			// Remove the fixture's framework, which would otherwise hold on to all offers.
			testenv.Until(t, "the fixture's framework is torn down", func() bool { return s.client.Teardown(t.Context()) == nil })
			file := filepath.Join(t.TempDir(), "end")
			p := startJava(t, classes+":"+classpath, "Drivers", "scheduler", s.master, "4", file)
			p.awaitLine("message hello back")
			masters.procs[0].kill()
			p.awaitLine("disconnected")
			masters.procs[0].start()
			p.awaitLine("reregistered")
			s.agent.kill()
			s.agent.start()
			if err := os.WriteFile(file, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			p.awaitLine("all finished")
			if err := p.wait(); err != nil {
				t.Errorf("%v\n%s", err, p.output())
			}
		})
	}
}
