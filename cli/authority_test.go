package cli_test

import (
	"strings"
	"testing"

	"mezzo/api/mesos/v1/master"
)

// rotatingAuthority describes a cluster in the first step of a CA rotation, in which machines learn
// to trust the new authority. The step lasts at least for the notice period, which ends at
// next_step, and until no machine is behind. host4 is still behind. host5 is revoked, so the
// rotation does not wait for it.
//
// The fake cluster (fake_test.go) runs commands at Unix time 1800000000, so next_step was 1000s ago
// and the master was last seen 2s ago.
const rotatingAuthority = `{"type":"GET_AUTHORITY","get_authority":{"step":"introducing",
 "next_step":{"nanoseconds":1799999000000000000},"authorities":[
 {"name":"mezzo a","fingerprint":"3f0c","expires":{"nanoseconds":2400000000000000000},"signs":true},
 {"name":"mezzo b","fingerprint":"a914","signs":false}],
 "machines":[{"id":"u7","kind":"master","name":"h1:5050","last_seen":{"nanoseconds":1799999998000000000},"behind":false},
 {"id":"kx","kind":"agent","name":"host4","behind":true},{"id":"zz","kind":"agent","name":"host5","behind":true,"revoked":true}]}}`

// TestAuthority checks the output of `mezzo admin authority` while a rotation waits for a machine, while
// it waits for the notice period, and when there is no rotation.
func TestAuthority(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_GET_AUTHORITY, rotatingAuthority)
	got := c.run("admin", "authority")
	want := `AUTHORITY  EXPIRES     SIGNS  FINGERPRINT
mezzo a    2046-01-19  yes    3F:0C
mezzo b    never       no     A9:14

MACHINE  KIND    STATE    SEEN  ID
h1:5050  master  VALID    2s    u7
host4    agent   BEHIND   -     kx
host5    agent   REVOKED  -     zz

The certificate authority is being rotated: machines learn to trust the new one.
The next step waits for host4. If they never come back, leave them behind: mezzo admin authority rotate --skip-silent
`
	if got.stdout != want {
		t.Errorf("%s\nwant\n%s", got.stdout, want)
	}

	// Move next_step one hour into the future. The rotation now waits for that time, not for host4.
	c.set(master.Call_GET_AUTHORITY, strings.Replace(rotatingAuthority, "1799999000000000000", "1800003600000000000", 1))
	if got := c.run("admin", "authority"); !strings.Contains(got.stdout, "so that clients have time") || strings.Contains(got.stdout, "waits for") {
		t.Errorf("before the notice ends:\n%s", got.stdout)
	}

	// Without a rotation, no machine counts as behind.
	c.set(master.Call_GET_AUTHORITY, strings.Replace(rotatingAuthority, "introducing", "stable", 1))
	if got := c.run("admin", "authority"); strings.Contains(got.stdout, "BEHIND") || strings.Contains(got.stdout, "rotated") {
		t.Errorf("without a rotation:\n%s", got.stdout)
	}
}

// TestAuthorityChanges checks the calls that `mezzo admin authority revoke` and `rotate` send, and that
// invalid arguments send none.
func TestAuthorityChanges(t *testing.T) {
	c := newCluster(t)
	c.set(master.Call_REVOKE_MACHINE, `{"type":"REVOKE_MACHINE","revoke_machine":{"machine":{"id":"u7","kind":"master","name":"h1:5050"}}}`)
	if got := c.run("admin", "authority", "revoke", "h1:5050"); !strings.Contains(got.stdout, "master h1:5050 is revoked\n") ||
		!strings.Contains(got.stdout, "mezzo admin authority rotate --notice=0s") {
		t.Errorf("revoke: %+v", got)
	}
	c.wantCalls(`type: REVOKE_MACHINE revoke_machine { machine: "h1:5050" }`)

	// The notice period defaults to one day.
	if got := c.run("admin", "authority", "rotate"); !strings.Contains(got.stdout, "the rotation has begun") {
		t.Errorf("rotate: %+v", got)
	}
	c.wantCalls(`type: ROTATE_AUTHORITY rotate_authority { skip_silent: false notice { seconds: 86400 } }`)

	// The master rejects a second rotation with 409 Conflict.
	c.refuse[master.Call_ROTATE_AUTHORITY] = "409 the certificate authority is being rotated already"
	if got := c.run("admin", "authority", "rotate", "--notice=0s", "--skip-silent"); got.err == nil ||
		!strings.Contains(got.err.Error(), "rotated already") {
		t.Errorf("rotate twice: %+v", got)
	}
	c.wantCalls(`type: ROTATE_AUTHORITY rotate_authority { skip_silent: true notice {} }`)

	// Invalid command lines fail before any call is sent.
	if got := c.run("admin", "authority", "rotate", "--notice=-1s"); got.err == nil || !strings.Contains(got.err.Error(), "can't be negative") {
		t.Errorf("a negative notice: %+v", got)
	}
	if got := c.run("admin", "authority", "revoke"); got.err == nil || !strings.Contains(got.err.Error(), "missing MACHINE") {
		t.Errorf("revoke without an argument: %+v", got)
	}
	c.wantCalls()
}
