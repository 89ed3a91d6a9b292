package daemon

import (
	"log/slog"
	"syscall"
	"testing"

	contentapi "github.com/containerd/containerd/api/services/content/v1"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"google.golang.org/grpc"

	"mezzo/internal/testenv"
)

// TestFrozen checks that calls and streams to a frozen containerd end, and that calls work again when
// it continues.
func TestFrozen(t *testing.T) {
	testenv.NeedContainerd(t)
	ctx := t.Context()
	d, err := Connect(ctx, Config{Address: Private, Dir: t.TempDir()}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	defer d.Kill(ctx)
	stream, err := contentapi.NewContentClient(d.client.Conn().(*grpc.ClientConn)).Write(ctx)
	if err != nil {
		t.Fatal(err)
	}
	signal := func(s syscall.Signal) {
		if err := d.proc.cmd.Process.Signal(s); err != nil {
			t.Fatal(err)
		}
	}
	call := func() error {
		_, err := d.client.ImageService().List(ctx)
		return err
	}
	signal(syscall.SIGSTOP)
	testenv.Until(t, "a ping is missed", func() bool { return d.Silence() > 0 })
	ended := make(chan error, 2)
	go func() { ended <- call() }()
	go func() {
		_, err := stream.Recv()
		ended <- errgrpc.ToNative(err)
	}()
	for range maxMissedPings - 2 { // skip most of the wait
		d.watchdog.count(false)
	}
	testenv.Until(t, "the call and the stream end", func() bool { return len(ended) == 2 })
	for _, err := range []error{<-ended, <-ended, call()} {
		if !errdefs.IsUnavailable(err) {
			t.Errorf("got %v, want containerd to be unavailable", err)
		}
	}
	signal(syscall.SIGCONT)
	testenv.Until(t, "calls work again", func() bool { return d.Silence() == 0 && call() == nil })
}
