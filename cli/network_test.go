package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	netrequest "mezzo/api/network/request"
)

// TestNetworkFlags checks what masters and agents read from the task that the flags of `mezzo run` build.
func TestNetworkFlags(t *testing.T) {
	for flags, want := range map[string]string{
		"":                                 "[] service= []",
		"--network=host":                   "[] service= []",
		"-p 8080:80 -p 127.0.0.1:1:2/udp":  "[{mezzo [app]}] service= [8080:80 127.0.0.1:1:2/udp]",
		"--service=Web --alias=www":        "[{mezzo [web www]}] service=web []",
		"--network=mezzo/a --network=lab":  "[{mezzo/a [app]}] service= []",
		"--network=host -p 80:80":          "need --network mezzo",
		"--network=none --network=mezzo/a": "can't be combined",
		"-p 80":                            "such as 8080:80",
		"--alias=a/b":                      "not a DNS name",
	} {
		s := runSpec{taskSpec: taskSpec{name: "app", image: "x", cpus: "1", mem: "1", imageOptions: imageOptions{pull: "missing"}}}
		f := pflag.NewFlagSet("", pflag.ContinueOnError)
		s.network.addFlags(f)
		s.health.addFlags(f)
		s.volumes.addFlags(f)
		if err := f.Parse(strings.Fields(flags)); err != nil {
			t.Fatal(err)
		}
		var n netrequest.Request
		r, err := s.request(nil)
		if err == nil {
			n, err = netrequest.OfTask(r.parts[0].task, nil)
		}
		got := fmt.Sprintf("%v service=%s %v", n.Networks, n.Service, n.Ports)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", flags, got, want)
		}
	}
}
