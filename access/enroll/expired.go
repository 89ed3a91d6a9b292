package enroll

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"mezzo/access/authority"
	"mezzo/api/errs"
	"mezzo/api/wire/condition"
	"mezzo/internal/httpserve"
	"mezzo/internal/liveness"
)

// An agent whose certificate has expired fails every handshake, so to the leader it looks like a machine that is off. It therefore
// sends its reports without a client certificate, and signs them with the old key. It gets nothing for that: only a join token
// gets it a new certificate. See docs/design/security.md#expired-certificates.

// expiredStatement is what the agent signs. It is no certificate request, so the signature is useless at /join.
const expiredStatement = "mezzo: the certificate of this key has expired"

// reportExpired tells the leader that this machine's certificate has expired. It always returns an error, for the agent's log.
func (m *Machine) reportExpired(ctx context.Context) error {
	identity := m.Identity()
	voucher, err := identity.Vouch([]byte(expiredStatement))
	if err != nil {
		return err
	}
	body, err := json.Marshal(TrustRequest{Expired: voucher})
	if err != nil {
		return err
	}
	anonymous := authority.Client(m.Identity, authority.Master)
	anonymous.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &tls.Certificate{}, nil }
	_, err = liveness.First(ctx, m.cfg.Masters(), func(ctx context.Context, master string) (answer struct{}, err error) {
		return answer, postJSON(ctx, m.client(anonymous), "https://"+master+"/trust", body, &answer)
	})
	if err != nil {
		m.cfg.Log.Debug("the leader has not accepted that this machine's certificate has expired", "err", err)
	}
	return fmt.Errorf("its certificate expired on %s; if the clock is right, %s; the agent keeps its ID, its tasks and its volumes",
		identity.Expires().UTC().Format(time.DateOnly), condition.Rejoin("this machine"))
}

// noteExpired answers the report of an agent whose certificate has expired, and passes it on to note.
func (g *Registrar) noteExpired(w http.ResponseWriter, v *authority.Voucher, note ExpiredFunc) {
	a := g.Authority()
	m, isOurs := a.Recognize(v, []byte(expiredStatement))
	certificate, _ := x509.ParseCertificate(v.Certificate) // Recognize has parsed it
	switch {
	case !isOurs || m.Kind != authority.Agent || a.Revoked(m.ID):
		httpserve.Refuse(w, http.StatusForbidden, "only the agents of this cluster may do this")
	case !time.Now().After(certificate.NotAfter):
		httpserve.Refuse(w, http.StatusForbidden, "the certificate has not expired; compare the clocks of the agent and the masters")
	default:
		if err := note(m.ID, hostOf(certificate), certificate.NotAfter); err != nil {
			httpserve.Refuse(w, http.StatusServiceUnavailable, "%s", errs.Text(err))
			return
		}
		respond(w, struct{}{})
	}
}

// hostOf returns the name that an agent has put first into its certificate.
func hostOf(c *x509.Certificate) string {
	switch {
	case len(c.DNSNames) > 0:
		return fmt.Sprintf("%.253s", c.DNSNames[0])
	case len(c.IPAddresses) > 0:
		return c.IPAddresses[0].String()
	}
	return c.Subject.CommonName
}

// ExpiredFunc learns that the agent on a machine runs, and that its certificate for the name host expired at the given time.
type ExpiredFunc func(machine, host string, at time.Time) error
