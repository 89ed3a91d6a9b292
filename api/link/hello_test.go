package link

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/errs"
)

// TestHelloInParts checks that a random Hello is unchanged after it is split into small parts,
// encoded, decoded and reassembled.
func TestHelloInParts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringN(0, 40, -1)
		h := &Hello{Agent: &v1.AgentInfo{Hostname: proto.String("h")}, Version: text.Draw(t, "version")}
		for range rapid.IntRange(0, 20).Draw(t, "tasks") {
			h.Tasks = append(h.Tasks, &v1.Task{Name: proto.String(text.Draw(t, "name"))})
		}
		for range rapid.IntRange(0, 5).Draw(t, "frameworks") {
			h.Frameworks = append(h.Frameworks, &v1.FrameworkInfo{Name: proto.String(text.Draw(t, "framework"))})
		}
		before, maxBytes := proto.CloneOf(h), rapid.IntRange(1, 500).Draw(t, "most")
		var joined HelloAssembler
		parts := h.parts(maxBytes)
		for i, m := range parts {
			if n := proto.Size(m); n > max(maxBytes, 60)+60 {
				t.Fatalf("part %d has %d bytes", i, n)
			}
			b, err := proto.MarshalOptions{AllowPartial: true}.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			got := &FromAgent{}
			if err := (proto.UnmarshalOptions{AllowPartial: true}).Unmarshal(b, got); err != nil {
				t.Fatal(err)
			}
			complete, err := joined.Add(got.GetHelloPart())
			if err != nil || complete != (i == len(parts)-1) {
				t.Fatalf("part %d of %d: complete %v, %v", i, len(parts), complete, err)
			}
		}
		if !proto.Equal(&joined.Hello, before) || !proto.Equal(h, before) {
			t.Fatalf("%v became %v", before, &joined.Hello)
		}
	})
}

// TestSmallHelloIsOneMessage checks that a small Hello is not split.
func TestSmallHelloIsOneMessage(t *testing.T) {
	h := &Hello{Version: "1"}
	if all := h.Opening(); len(all) != 1 || all[0].GetHello() != h {
		t.Errorf("Opening = %v, want just the Hello", all)
	}
}

// TestHelloIsBounded checks that Joined rejects the part that takes the total over MaxHelloBytes.
func TestHelloIsBounded(t *testing.T) {
	part := &HelloPart{Hello: &Hello{Version: strings.Repeat("x", 32<<20)}}
	var joined HelloAssembler
	for range MaxHelloBytes/(32<<20) - 1 {
		if _, err := joined.Add(part); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := joined.Add(part); !errors.Is(err, errs.Exhausted) {
		t.Errorf("Add beyond the limit = %v, want errs.Exhausted", err)
	}
}
