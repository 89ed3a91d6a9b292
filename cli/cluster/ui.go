package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/web"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/tunnel"
	"mezzo/client"
	"mezzo/internal/liveness"
)

const uiLong = `Open the cluster's web UI in your browser, logged in with your current account.

The command serves the web UI on a port of this machine, and runs until you press Ctrl-C. Your
browser thus needs no certificate of the cluster, and the web UI survives the loss of a master.
If the only master runs on this machine, the command opens that master's web UI and exits.

The link logs in one browser, and expires after five minutes. Over ssh, the command also prints
how to forward its port. BROWSER names the program that opens the link.`

const uiExample = `  mezzo ui
  mezzo ui --context=staging
  mezzo ui --print --port=8080`

// defaultUIPort is the port of the tunnel if it is free. A fixed one lets the browser remember the page's settings.
const defaultUIPort = 5049

// UICommand returns `mezzo ui`.
func UICommand(d cmdutil.Deps) *cobra.Command {
	var port uint16
	var printOnly bool
	cmd := &cobra.Command{Use: "ui", Short: "Open the cluster's web UI, logged in", Long: uiLong, Example: uiExample, Args: cmdutil.NoArgs}
	cmd.Flags().Uint16Var(&port, "port", 0,
		fmt.Sprintf("`port` on this machine; 0 picks a free one (default: %d if it is free)", defaultUIPort))
	cmd.Flags().BoolVar(&printOnly, "print", false, "only print the address, and start no browser")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		master, ticket, err := requestTicket(ctx, op)
		if err != nil {
			return err
		}
		show := func(addr string) (*privateLink, error) {
			page := "http://" + addr + "/"
			if ticket != "" {
				page += "?ticket=" + ticket
			}
			return showPage(d, op, page, addr, o.JSON(), printOnly)
		}
		portGiven := cmd.Flags().Changed("port")
		if !portGiven && len(op.Logins.Masters()) == 1 && cmdutil.AllLoopback([]string{master}) {
			link, err := show(master)
			defer link.close()
			link.await(ctx)
			return err
		}
		l, err := listenForBrowser(ctx, port, portGiven)
		if err != nil {
			return err
		}
		defer l.Close()
		link, err := show(l.Addr().String())
		if err != nil {
			return err
		}
		defer link.close()
		op.Progress("the web UI works until you press Ctrl-C")
		return tunnel.Serve(ctx, l, tunnel.Cluster{Transport: op.Logins.Anonymous(), Leader: master, NextLeader: op.Client.NextLeader})
	})
}

// requestTicket asks the leader for a ticket with the user's login. The ticket is empty if the user has not logged in.
func requestTicket(ctx context.Context, op *cmdutil.Operator) (master, ticket string, err error) {
	var answer web.Ticket
	err = op.Client.WithLeader(ctx, true /* repeatable */, func(ctx context.Context, addr string) error {
		master = addr
		if err := op.Client.At(addr).Do(ctx, client.Request{Method: http.MethodPost, Path: web.TicketPath}, &answer); err != nil {
			return fmt.Errorf("log in a browser at %s: %w", addr, err)
		}
		return nil
	})
	return master, answer.Ticket, err
}

func listenForBrowser(ctx context.Context, port uint16, given bool) (net.Listener, error) {
	if !given {
		if l, err := liveness.Listen(ctx, "127.0.0.1:"+strconv.Itoa(defaultUIPort)); err == nil {
			return l, nil
		}
	}
	l, err := liveness.Listen(ctx, "127.0.0.1:"+strconv.Itoa(int(port)))
	if err != nil {
		return nil, fmt.Errorf("%w: choose another --port", err)
	}
	return l, nil
}

// showPage prints the address of the page at addr, "host:port", and opens it in a browser if there is one. It returns the link
// that the browser got, or nil. The caller must close that link.
func showPage(d cmdutil.Deps, op *cmdutil.Operator, page, addr string, asJSON, printOnly bool) (*privateLink, error) {
	if asJSON {
		return nil, op.PrintAny(map[string]string{"url": page})
	}
	fmt.Fprintln(d.Stdout, page)
	browser := d.Env("BROWSER")
	switch {
	case browser != "":
	case d.Env("SSH_CONNECTION") != "":
		host, _ := os.Hostname()
		_, port, _ := net.SplitHostPort(addr)
		op.Progress("to open this on your own machine, first run there: ssh -N -L %s:%s %s", port, addr, cmp.Or(host, "HOST"))
	case runtime.GOOS == "darwin":
		browser = "open"
	case d.Env("DISPLAY") != "" || d.Env("WAYLAND_DISPLAY") != "":
		browser = "xdg-open"
	}
	if browser == "" || printOnly {
		return nil, nil
	}
	link, err := newPrivateLink(page)
	if err != nil {
		return nil, err
	}
	opener := exec.Command(browser, link.url)
	opener.Env = d.Environ
	opener.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that Ctrl-C does not end the browser
	if err := opener.Start(); err != nil {
		link.close()
		op.Progress("can't start a browser (%v): open the address yourself", err)
		return nil, nil
	}
	go func() { // a browser may run for days, and reports its own errors
		if opener.Wait() != nil {
			link.finish()
		}
	}()
	return link, nil
}

// privateLink is an address that leads only this user's browser to a page. The page's own address logs in whoever opens it first,
// so it must not be a browser's argument, which all users of the machine can read. Its methods accept nil.
type privateLink struct {
	url      string
	finished context.Context // ends when the browser has followed the link, or will not do so
	finish   func()
	release  func()
}

// browserPatience is how long a browser may take to start and to follow a privateLink.
const browserPatience = time.Minute

// await waits until the link is no longer needed.
func (l *privateLink) await(ctx context.Context) {
	if l != nil {
		select {
		case <-l.finished.Done():
		case <-ctx.Done():
		}
	}
}

func (l *privateLink) close() {
	if l != nil {
		l.finish()
		l.release()
	}
}
