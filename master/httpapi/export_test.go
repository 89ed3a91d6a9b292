package httpapi

import (
	"maps"
	"slices"

	"mezzo/internal/clientnet"
)

// Paths returns the paths that s serves.
func (s *Server) Paths() []string { return slices.Sorted(maps.Keys(s.handlers)) }

// UseUpRequests charges an address for all the requests that a stranger may have in progress.
func (s *Server) UseUpRequests(addr string) { s.limiter.public.Add(clientnet.OfRemote(addr), 4096) }
