package pods

import (
	"encoding/base64"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

// TestLoginOfProgram checks that the commands and the kubeconfigs of `mezzo login --keep-secret` depend on no token that could
// expire, and that a lock or a new secret ends them. It also checks what such a program is told while no master leads.
func TestLoginOfProgram(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		s := startSite(t, n, netns.Options{})
		ann := s.member
		secret := strings.TrimSpace(s.Mezzo("user", "add", "robot", "--team=shop"))
		logIn := " | mezzo login --master=" + s.MasterList + " --context=pipelines --keep-secret robot"
		ann.Fails("echo wrong"+logIn, "wrong user name or secret")
		ann.Succeeds("echo "+secret+logIn, "logged in as robot\n")
		ann.Succeeds("mezzo whoami", "shop, with") // her own context is still the current one
		n.Expect("the contexts", ann.Succeeds("mezzo context ls"), `^pipelines +no +robot +\S+ +valid `)

		robot, follower := ann.With("MEZZO_CONTEXT=pipelines"), netns.Without(s.Masters, s.Leader())[0]
		embedded := fromKubeconfig(t, robot, "--token --server="+follower.IP+":5050")
		byCommand := fromKubeconfig(t, robot, "")
		if credential := robot.Succeeds("mezzo context kubeconfig --credential"); strings.Contains(credential, "expiration") {
			t.Errorf("the credential expires: %s", credential)
		}

		ann.Succeeds("mezzo logout")
		s.Mezzo("user", "lock", "robot")
		embedded.await(401, "pods", "")
		byCommand.must(401, "GET pods", "")
		robot.Fails("mezzo queue", "mezzo login --context=pipelines --keep-secret")

		// The lock has ended all tokens of the account for good, as 12 hours would.
		s.Mezzo("user", "unlock", "robot")
		embedded.await(200, "pods", "")
		n.Busybox()
		robot.Succeeds("mezzo image push busybox.tar box:1")
		embedded.must(201, "POST pods", pod("worker", "echo working; "+forever, "", "", ""))
		byCommand.await(200, "pods/worker/log", "working")
		robot.Succeeds("mezzo exec worker echo inside", "inside") // the agent needs a token of its own

		guess := byCommand
		guess.token = "mezzo-secret/" + base64.StdEncoding.EncodeToString([]byte("robot:wrong"))
		guess.must(401, "GET pods", "")
		guess.token = "mezzo-secret/"
		guess.must(401, "GET pods", "")

		watch := embedded.watch("pods?watch=true")
		s.Mezzo("user", "passwd", "robot")
		byCommand.must(401, "GET pods", "")
		s.Until("the watch has ended", watch.hasEnded)

		// Nextflow outlasts an election only if the refusal's body has the code 500.
		for _, m := range netns.Without(s.Masters, follower) {
			m.Kill()
		}
		embedded.await(503, "pods", `no master leads at this moment; try again in a second","reason":"ServiceUnavailable","code":500`)
	})
}
