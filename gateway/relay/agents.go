package relay

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
	"time"

	"mezzo/access/token"
	"mezzo/api/limits/ledger"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/mezzo/web"
	"mezzo/internal/agentcall"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
)

// Agents relays requests to agents. An agent may be hostile, and its responses appear in the origin of the web page,
// so only harmless headers and types pass. Agents is safe for concurrent use.
type Agents struct {
	plain    *agentcall.Client // to agents without a certificate
	secure   *agentcall.Client // to the others; an agent that has taken the address must not get the token of a request
	requests *ledger.Shared    // those in progress
}

// NewAgents returns a relay that verifies agents with cfg, which is nil if the master has no certificate.
func NewAgents(cfg *tls.Config, requests *ledger.Shared) *Agents {
	plain, secure := agentcall.New(newTransport(nil)), agentcall.New(newTransport(cfg))
	return &Agents{plain: plain.KeepAlive(), secure: secure.KeepAlive(), requests: requests}
}

// transportTo returns the transport for a Target.
func (a *Agents) transportTo(t Target) http.RoundTripper {
	to := volumes.Endpoint{Addr: t.Address, Machine: t.Machine}
	if t.Machine == "" {
		return a.plain.Transport(to)
	}
	return a.secure.Transport(to)
}

// Target says where a request goes, and for which caller.
type Target struct {
	Address string // the agent's "host:port"
	Machine string // the ID in its certificate; empty if it has none, and speaks plain HTTP
	Path    string // the path at the agent
	Account string // pays for the request
	Token   string // the caller's token for this agent; may be empty
	Source  string // the value of token.SourceHeader for that token
}

const recordIO = "application/recordio"

// requestHeaders are passed to the agent. The caller's own credentials are not among them.
var requestHeaders = []string{
	"Accept", "Content-Type", "Message-Accept", "Message-Content-Type", "Range", "Te",
	"Connection", "Upgrade", "Sec-Websocket-Key", "Sec-Websocket-Version", web.StreamKeyHeader, web.ScrapeTimeoutHeader,
}

// Serve relays r to an agent.
func (a *Agents) Serve(w http.ResponseWriter, r *http.Request, t Target) {
	done, err := a.requests.Open(t.Account)
	if err != nil {
		w.Header().Set("Retry-After", "5")
		httpserve.Fail(w, err)
		return
	}
	defer done()
	isUpload := r.Method == http.MethodPut // of a volume
	if isUpload {
		r = r.WithContext(r.Context()) // a copy, because net/http still needs its own body
		r.Body = steadyBody{r.Body, http.NewResponseController(w)}
	} else if strings.HasPrefix(r.Header.Get("Content-Type"), recordIO) {
		defer streamInput(w, r)()
	}
	hop{
		name: "the agent at " + t.Address, transport: a.transportTo(t), status: http.StatusBadGateway,
		patient: isUpload || r.Method == http.MethodPost, // such as a call that waits for a container
		rewrite: func(out *http.Request) {
			out.URL.Host = t.Address
			out.URL.Path, out.URL.RawPath = t.Path, ""
			out.Header = only(out.Header, requestHeaders...)
			if t.Token != "" {
				out.Header.Set("Authorization", "Bearer "+t.Token)
				out.Header.Set(token.SourceHeader, t.Source)
			}
		},
		check: disarm,
	}.serve(w, r)
}

// steadyBody reads the body of a request for as long as bytes keep coming.
type steadyBody struct {
	io.ReadCloser
	control *http.ResponseController
}

func (b steadyBody) Read(p []byte) (int, error) {
	_ = b.control.SetWriteDeadline(time.Time{}) // each write sets its own
	_ = b.control.SetReadDeadline(time.Now().Add(liveness.StallTimeout))
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		_ = b.control.SetReadDeadline(time.Time{})
	}
	return n, err
}

// streamInput prepares for a request whose body is the input of a process, which may be idle for hours and may outlast
// the response. The handler must call the result when it ends.
func streamInput(w http.ResponseWriter, r *http.Request) (interrupt func()) {
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex() // HTTP/2 does not need it
	_ = control.SetReadDeadline(time.Time{})
	if r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
	return func() { _ = control.SetReadDeadline(time.Unix(1, 0)) }
}

// responseHeaders are passed from the agent.
var responseHeaders = []string{
	"Content-Length", "Content-Range", "Accept-Ranges", "Message-Content-Type", "Mezzo-File", "Retry-After", "Allow",
	"Upgrade", "Sec-Websocket-Accept", reasons.Header, failure.Header,
}

// dataTypes are the types of content that a browser neither renders as a page nor runs.
var dataTypes = []string{"application/json", "application/x-ndjson", "application/x-protobuf", recordIO}

// disarm removes everything from an agent's response that could act in the master's origin.
func disarm(resp *http.Response) error {
	header := only(resp.Header, responseHeaders...)
	switch {
	case resp.StatusCode == http.StatusSwitchingProtocols:
		header.Set("Connection", "Upgrade")
	case resp.StatusCode/100 == 3 || resp.StatusCode == http.StatusProxyAuthRequired:
		return errors.New("it answers " + http.StatusText(resp.StatusCode))
	case resp.StatusCode == http.StatusUnauthorized: // the caller's login at the master is fine
		resp.StatusCode = http.StatusForbidden
	}
	switch kind, parameters, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")); {
	case slices.Contains(web.MetricsTypes, kind): // the parameters name the version of the format
		header.Set("Content-Type", cmp.Or(mime.FormatMediaType(kind, parameters), kind))
	case slices.Contains(dataTypes, kind):
		header.Set("Content-Type", kind)
	case kind == "text/plain":
		header.Set("Content-Type", "text/plain; charset=utf-8")
	default:
		header.Set("Content-Type", "application/octet-stream")
	}
	if _, parameters, err := mime.ParseMediaType(resp.Header.Get("Content-Disposition")); err == nil {
		header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": parameters["filename"]}))
	}
	header.Set("Content-Security-Policy", "default-src 'none'; sandbox")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Cache-Control", "no-store")
	header.Set("X-Accel-Buffering", "no") // or nginx would hold back a log
	header.Set(web.RelayedHeader, "1")
	resp.Header = header
	return nil
}
