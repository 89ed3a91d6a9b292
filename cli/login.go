package cli

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/errs"
	"mezzo/cli/login"
	"mezzo/internal/liveness"
)

// LoginCommands returns `mezzo login` and `mezzo logout`, which add and remove credentials in s.
func LoginCommands(d Deps, s login.Store) []*cobra.Command {
	return []*cobra.Command{loginCommand(d, s), logoutCommand(d, s)}
}

func loginCommand(d Deps, store login.Store) *cobra.Command {
	var masters, authorityFile string
	l := &loginFlow{d: d, store: store}
	c := &cobra.Command{
		Use:   "login [PRINCIPAL]",
		Short: "Log in to a cluster",
		Long: "Log in to a cluster that requires it. Later commands use the login until it expires, after 12 hours.\n\n" +
			"The secret is read from the terminal, or from the first line of standard input. A cluster with\n" +
			"certificates is known by its authority: give its certificate with --ca_cert, or compare the\n" +
			"fingerprint that is shown with `openssl x509 -fingerprint -sha256 -in authority.crt` on a master.",
		Example: "  mezzo login --master=master:5050 ann\n  mezzo login --master=master:5050 --ca_cert=authority.crt ci < secret\n" +
			"  mezzo login --master=master:5050 --sso\n  mezzo login --master=master:5050 --cert=ann.crt --key=ann.key",
		Args: argCount("PRINCIPAL", 0, 1),
		RunE: func(c *cobra.Command, args []string) error {
			l.masters, l.stdin = strings.Split(masters, ","), bufio.NewReader(d.Stdin)
			if len(args) > 0 {
				l.principal = args[0]
			}
			return l.run(c.Context(), authorityFile)
		},
	}
	c.Flags().StringVar(&masters, "master", cmp.Or(d.Env("MEZZO_MASTER"), DefaultMaster),
		"the masters' `host:port`, separated by commas (env MEZZO_MASTER)")
	c.Flags().StringVar(&authorityFile, "ca_cert", "", "`file` with the certificate of the cluster's authority")
	c.Flags().BoolVar(&l.plaintext, "plaintext", false, "send the secret without encryption if the cluster has no certificates")
	c.Flags().BoolVar(&l.sso, "sso", false, "sign in with your organization's account, in a browser on any machine")
	c.Flags().StringVar(&l.idToken, "id_token", "", "`file` with an ID token of the cluster's OpenID Connect provider, for scripts")
	c.Flags().StringVar(&l.cert, "cert", "", "`file` with your certificate, instead of a secret")
	c.Flags().StringVar(&l.key, "key", "", "`file` with the private key of --cert")
	c.MarkFlagsRequiredTogether("cert", "key")
	c.MarkFlagsMutuallyExclusive("sso", "id_token", "cert")
	return c
}

func logoutCommand(d Deps, store login.Store) *cobra.Command {
	var masters string
	c := &cobra.Command{
		Use: "logout", Short: "Forget the login to a cluster", Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			found, err := store.Remove(strings.Split(masters, ","))
			if err == nil && !found {
				return fmt.Errorf("you are not logged in to %s", masters)
			}
			return err
		},
	}
	c.Flags().StringVar(&masters, "master", cmp.Or(d.Env("MEZZO_MASTER"), DefaultMaster),
		"the masters' `host:port`, separated by commas (env MEZZO_MASTER)")
	return c
}

// loginFlow holds the state of one `mezzo login`.
type loginFlow struct {
	d         Deps
	store     login.Store
	masters   []string
	current   int // index in masters of the one that answered last
	principal string
	plaintext bool // --plaintext
	stdin     *bufio.Reader

	// Flags that select an alternative to logging in with a principal and a secret.
	sso                bool
	idToken, cert, key string // paths
}

// run determines which certificate authority (CA) to trust, authenticates with a secret, a
// certificate or the OpenID Connect provider, and stores the login.
func (l *loginFlow) run(ctx context.Context, authorityFile string) error {
	authority, err := l.authority(ctx, authorityFile)
	if err != nil {
		return err
	}
	if authority == "" && !l.plaintext && !allLoopback(l.masters) {
		return fmt.Errorf("%s has no certificates, so that others on the network could read your secret: "+
			"close the cluster as docs/closing.md says, or add --plaintext if you trust the network: %w",
			l.masters[l.current], errs.Invalid)
	}
	stored := login.Login{Masters: l.masters, Principal: l.principal, Authority: authority}
	switch {
	case !l.sso && l.idToken == "" && l.cert == "":
		err = l.withSecret(ctx, &stored)
	case l.principal != "": // only a login with a secret takes a principal
		err = fmt.Errorf("unexpected argument %q: your account or certificate names the principal: %w", l.principal, errs.Invalid)
	case l.cert != "":
		err = l.withCertificate(ctx, &stored)
	default:
		err = l.withProvider(ctx, &stored)
	}
	if err != nil {
		return err
	}
	if err := l.store.Put(stored); err != nil {
		return err
	}
	until := ""
	if !stored.Expires.IsZero() {
		until = " until " + stored.Expires.Local().Format("Mon 15:04")
	}
	fmt.Fprintf(l.d.Stdout, "logged in as %s%s\n", stored.Principal, until)
	return nil
}

// prompt reads a line from stdin. On a terminal it prints the prompt first, and turns off echo if
// secret is true.
func (l *loginFlow) prompt(prompt string, secret bool) (string, error) {
	if l.d.Keyboard != nil {
		fmt.Fprint(l.d.Stderr, prompt)
		if secret {
			restore, err := l.d.Keyboard.Raw()
			if err != nil {
				return "", fmt.Errorf("hide the secret: %w", err)
			}
			defer func() { restore(); fmt.Fprintln(l.d.Stderr) }()
			return readHidden(l.stdin)
		}
	}
	line, err := l.stdin.ReadString('\n')
	line = strings.TrimRight(line, "\r\n")
	if line == "" {
		return "", fmt.Errorf("%s is missing: %w", strings.ToLower(strings.TrimSuffix(prompt, ": ")), errs.Invalid)
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return line, err
}

// Control characters that a terminal in raw mode delivers as input.
const (
	keyInterrupt = 3 // Ctrl-C
	keyEOF       = 4 // Ctrl-D
	keyBackspace = 8
	keyDelete    = 127
)

// readHidden reads a line from a terminal in raw mode, so it has to handle backspace, Ctrl-C and
// Ctrl-D itself.
func readHidden(in io.ByteReader) (string, error) {
	var line []byte
	for {
		key, err := in.ReadByte()
		switch {
		case err != nil:
			return "", fmt.Errorf("read the secret: %w", err)
		case key == keyInterrupt || key == keyEOF:
			return "", &ExitError{Code: codeInterrupted}
		case key == '\r' || key == '\n':
			return string(line), nil
		case key == keyBackspace || key == keyDelete:
			line = line[:max(0, len(line)-1)]
		default:
			line = append(line, key)
		}
	}
}

// authority returns the cluster's CA certificate in PEM, or "" if the master does not speak TLS. It
// reads the certificate from path if that is set. Otherwise it takes the root of a master's
// certificate chain, which the user must confirm unless the system already trusts it.
func (l *loginFlow) authority(ctx context.Context, path string) (string, error) {
	if path != "" {
		text, err := os.ReadFile(path)
		if err != nil {
			return "", fmt.Errorf("--ca_cert: %w", err)
		}
		return string(text), nil
	}
	chain, err := l.findMaster(ctx)
	if err != nil || chain == nil {
		return "", err
	}
	root := systemRoot(chain)
	if root == nil {
		root = chain[len(chain)-1]
		err = l.confirmAuthority(root)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Raw})), err
}

// findMaster makes the first master that answers the current one, and returns its certificateChain.
func (l *loginFlow) findMaster(ctx context.Context) ([]*x509.Certificate, error) {
	type answer struct {
		index int
		chain []*x509.Certificate
	}
	a, err := liveness.First(ctx, l.mastersInOrder(), func(ctx context.Context, addr string) (answer, error) {
		chain, err := certificateChain(ctx, addr)
		return answer{slices.Index(l.masters, addr), chain}, err
	})
	l.current = a.index
	return a.chain, err
}

// mastersInOrder returns the masters, beginning with the current one.
func (l *loginFlow) mastersInOrder() []string {
	return slices.Concat(l.masters[l.current:], l.masters[:l.current])
}

// certificateChain returns the unverified certificates of the master at addr, or nil if it does not
// speak TLS.
func certificateChain(ctx context.Context, addr string) ([]*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, liveness.CallTimeout)
	defer cancel()
	plain, err := liveness.Dial(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("connect to master %s: %w", addr, err)
	}
	host, _, _ := net.SplitHostPort(addr)                                              // Dial has checked it
	conn := tls.Client(plain, &tls.Config{ServerName: host, InsecureSkipVerify: true}) // nothing secret is sent
	defer conn.Close()
	if err := conn.HandshakeContext(ctx); err != nil {
		if notTLS := (tls.RecordHeaderError{}); errors.As(err, &notTLS) {
			return nil, nil
		}
		return nil, fmt.Errorf("connect to master %s: %w", addr, err)
	}
	return conn.ConnectionState().PeerCertificates, nil
}

// systemRoot verifies chain against the system's trust store and returns its root, or nil if
// verification fails. The host name is verified later, by the login request.
func systemRoot(chain []*x509.Certificate) *x509.Certificate {
	options := x509.VerifyOptions{Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	verified, err := chain[0].Verify(options)
	if err != nil {
		return nil
	}
	return verified[0][len(verified[0])-1]
}

// confirmAuthority prints the fingerprint of a CA certificate and asks the user to confirm it. It
// fails if there is no terminal.
func (l *loginFlow) confirmAuthority(root *x509.Certificate) error {
	fingerprint := strings.ToUpper(fmt.Sprintf("% x", sha256.Sum256(root.Raw)))
	fmt.Fprintf(l.d.Stderr, "The authority of %s has the fingerprint\n  %s\n", l.masters[l.current], strings.ReplaceAll(fingerprint, " ", ":"))
	if l.d.Keyboard == nil {
		return fmt.Errorf("can't confirm the fingerprint without a terminal: pass the authority's certificate with --ca_cert: %w", errs.Invalid)
	}
	if answer, err := l.prompt("Is that right? (yes/no) ", false); err != nil || !strings.EqualFold(answer, "yes") {
		return fmt.Errorf("not logged in: %w", errors.Join(err, errs.Invalid))
	}
	return nil
}

// allLoopback reports whether all masters are on this machine.
func allLoopback(masters []string) bool {
	for _, m := range masters {
		host, _, err := net.SplitHostPort(m)
		if err != nil || host != "localhost" && !net.ParseIP(host).IsLoopback() {
			return false
		}
	}
	return true
}
