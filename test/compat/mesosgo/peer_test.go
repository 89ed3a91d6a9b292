package mesosgo

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"mezzo/internal/testenv"
)

// gocode is where Debian's golang-*-dev packages put their sources.
const gocode = "/usr/share/gocode"

// peer is a client for a running testdata/codec process, which decodes and re-encodes messages with
// the mesos-go library.
type peer struct {
	enc *json.Encoder
	dec *json.Decoder
}

// request and answer must match the types of the same names in testdata/codec.
type request struct {
	Message string // the type, such as "mesos.scheduler.Call"; empty asks for the descriptors
	Format  string // the encoding of Data: "json" or "protobuf"
	Data    []byte
}

type answer struct {
	Error       string
	JSON        []byte   // the message, re-encoded as JSON
	Protobuf    []byte   // the message, re-encoded as protobuf
	Descriptors [][]byte // gzipped FileDescriptorProtos
}

// startPeer builds and starts testdata/codec. The process exits when the test ends.
func startPeer(t *testing.T) *peer {
	t.Helper()
	testenv.NeedProgram(t, "go") // it compiles mesos-go
	if _, err := os.Stat(filepath.Join(gocode, "src/github.com/mesos/mesos-go")); err != nil {
		testenv.Skip(t, "Debian package golang-github-mesos-mesos-go-dev is not installed")
	}
	bin := filepath.Join(t.TempDir(), "codec")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", bin, ".")
	build.Dir = "testdata/codec"
	// Debian's mesos-go is not a Go module, so build in GOPATH mode.
	build.Env = append(os.Environ(), "GO111MODULE=off", "GOPATH="+gocode)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}

	cmd := exec.Command(bin)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(in.Close(), cmd.Wait()); err != nil {
			t.Error(err)
		}
	})
	return &peer{enc: json.NewEncoder(in), dec: json.NewDecoder(out)}
}

// ask sends a request and returns the answer. An error from mesos-go fails the test.
func (p *peer) ask(t *testing.T, req request) answer {
	t.Helper()
	var ans answer
	if err := errors.Join(p.enc.Encode(req), p.dec.Decode(&ans)); err != nil {
		t.Fatal(err)
	}
	if ans.Error != "" {
		t.Fatalf("mesos-go, %s as %s: %s\n%q", req.Message, req.Format, ans.Error, req.Data)
	}
	return ans
}

// descriptors returns the descriptors of the .proto files that mesos-go was generated from.
func (p *peer) descriptors(t *testing.T) []*descriptorpb.FileDescriptorProto {
	t.Helper()
	var files []*descriptorpb.FileDescriptorProto
	for _, zipped := range p.ask(t, request{}).Descriptors {
		r, err := gzip.NewReader(bytes.NewReader(zipped))
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		f := new(descriptorpb.FileDescriptorProto)
		if err := proto.Unmarshal(data, f); err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	return files
}
