package conformance

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"golang.org/x/net/dns/dnsmessage"

	"mezzo/images/imagetest"
	"mezzo/test/harness/netns"
)

// registryAddress is on the loopback interface, because Docker and mezzo both pull from there without TLS.
const registryAddress = "127.0.0.1:5000"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serveOutside starts what lies outside of the machine: a name server, and the web server outside.example, which
// answers with the address of its client. Call it before the first host boots.
func serveOutside(t *testing.T, n *netns.Network) {
	conf := n.Write("resolv.conf", "nameserver "+n.Client.IP+"\nsearch site.example\n")
	check(t, os.Chmod(conf, 0o644))
	n.Client.Run("mount", "--bind", conf, "/etc/resolv.conf")
	serve(t, n.Client.Listen(":80"), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ip, _, _ := net.SplitHostPort(r.RemoteAddr)
		fmt.Fprintln(w, ip)
	}))
	conn, err := net.ListenPacket("udp", n.Client.IP+":53")
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	go answerNames(conn, [4]byte(net.ParseIP(n.Client.IP).To4()))
}

// answerNames answers with ip for outside.example and printer.site.example, until conn is closed.
func answerNames(conn net.PacketConn, ip [4]byte) {
	for packet := make([]byte, 1500); ; {
		size, from, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(packet[:size]) != nil || len(m.Questions) != 1 {
			continue
		}
		m.Response, m.RecursionAvailable = true, true
		switch q := m.Questions[0]; {
		case q.Name.String() != "outside.example." && q.Name.String() != "printer.site.example.":
			m.RCode = dnsmessage.RCodeNameError
		case q.Type == dnsmessage.TypeA:
			m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: ip}}}
		}
		if reply, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(reply, from) // the client asks again
		}
	}
}

func serve(t *testing.T, l net.Listener, h http.Handler) {
	server := &httptest.Server{Listener: l, Config: &http.Server{Handler: h}}
	server.Start()
	t.Cleanup(server.Close)
}

// serveImages starts a registry on the host. Its images have busybox and the scripts of testdata/image. The image
// "plain" has no settings, and "rich" has all that an image can have.
func serveImages(t *testing.T, h *netns.Host) {
	handler := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	serve(t, h.Listen(registryAddress), handler)
	forPushes := httptest.NewServer(handler)
	defer forPushes.Close()

	files := map[string]string{"/seeded/file": "from the image\n", "/declared/file": "from the image\n"}
	scripts, err := os.ReadDir("testdata/image")
	check(t, err)
	for _, s := range scripts {
		files["/bin/"+s.Name()] = read(t, "testdata/image/"+s.Name())
	}
	plain, err := imagetest.Build(imagetest.Options{Files: files})
	check(t, err)
	rich, err := mutate.Config(plain, v1.Config{
		Entrypoint: []string{"env", "ENTRYPOINT=image"}, Cmd: []string{"probe", "of", "image"},
		Env:  []string{"PATH=/bin", "IMAGE=kept", "REPLACED=image"},
		User: "app", WorkingDir: "/home/app", StopSignal: "SIGHUP",
		Volumes: map[string]struct{}{"/declared": {}, "/home/app": {}},
	})
	check(t, err)
	for repository, image := range map[string]v1.Image{"plain": plain, "rich": rich} {
		tag, err := name.NewTag(strings.TrimPrefix(forPushes.URL, "http://") + "/" + repository)
		check(t, err)
		check(t, remote.Write(tag, image))
	}
}

// read returns the content of a file, or "" if it does not exist.
func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if !os.IsNotExist(err) {
		check(t, err)
	}
	return string(data)
}
