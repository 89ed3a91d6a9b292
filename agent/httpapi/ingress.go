package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"

	"mezzo/access/channel"
	"mezzo/api/errs"
	"mezzo/api/mezzo/sites"
	"mezzo/api/wire/ingress"
	"mezzo/internal/httpserve"
	"mezzo/network/visit"
)

// maxIngressBytes allows for the longest certificates of all sites, with their names and the escapes of JSON.
const maxIngressBytes = sites.MaxPerCluster * (ingress.MaxChainBytes + 2<<10)

// ingress serves ingress.Path.
func (s *Server) ingress(w http.ResponseWriter, r *http.Request) error {
	if !s.allowMaster(w, r, "mezzo services") {
		return nil
	}
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		httpserve.Refuse(w, http.StatusMethodNotAllowed, "expecting POST, not %.20s", r.Method)
		return nil
	}
	if s.SyncSites == nil {
		return httpserve.JSON(w, r, ingress.Report{Off: true})
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxIngressBytes))
	if err != nil {
		return fmt.Errorf("read the table of sites: %w: %w", err, errs.Invalid)
	}
	var sync ingress.Sync
	if json.Unmarshal(body, &sync) != nil { // its error could quote a key
		return fmt.Errorf("the body is not a table of sites in JSON: %w", errs.Invalid)
	}
	hasKey := func(s ingress.Site) bool { return s.Key != "" }
	if sync.Table != nil && slices.ContainsFunc(sync.Table.Sites, hasKey) && !isPrivate(r) {
		return fmt.Errorf("the keys of sites must not cross the network without TLS: secure the cluster, or use one machine: %w", errs.Forbidden)
	}
	var report ingress.Report
	if sync.Log != nil {
		report, err = s.SiteLog(r.Context(), *sync.Log)
	} else {
		report, err = s.SyncSites(sync.Table)
	}
	if err != nil {
		return err
	}
	return httpserve.JSON(w, r, report)
}

// visit serves ingress.VisitPath.
func (s *Server) visit(w http.ResponseWriter, r *http.Request) error {
	if !s.allowMaster(w, r, "mezzo services") {
		return nil
	}
	var v ingress.Visit
	if r.Method != http.MethodPost || json.NewDecoder(io.LimitReader(r.Body, 1<<10)).Decode(&v) != nil {
		return fmt.Errorf("expecting a POST with a visit in JSON: %w", errs.Invalid)
	}
	replica, err := netip.ParseAddrPort(net.JoinHostPort(v.Address, strconv.Itoa(v.Route.Port)))
	if err != nil || s.ClusterRange == nil || !s.ClusterRange().Contains(replica.Addr()) || !sites.IsName(v.Route.Name) {
		return fmt.Errorf("a visit needs a host name, and an address in the cluster network: %w", errs.Invalid)
	}
	ctx, cancel := context.WithTimeout(r.Context(), ingress.VisitTimeout)
	defer cancel()
	status, _ := visit.Get(ctx, replica, v.Route.Name) // 0 after an error
	return httpserve.JSON(w, r, ingress.Answer{Status: status})
}

// isPrivate reports whether the connection of r is encrypted, or never leaves this machine.
func isPrivate(r *http.Request) bool {
	if channel.From(r.Context()).Encrypted {
		return true
	}
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return err == nil && (remote.Addr().IsLoopback() || remote.Addr().Unmap() == local.AddrPort().Addr().Unmap())
}
