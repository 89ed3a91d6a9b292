package httpapi

// Each request is charged to the account of its caller's tenant (see package ledger). The account is in the request's context,
// where the agent's loop finds it too.

import (
	"context"
	"fmt"
	"net/http"
	"sync"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/agent/core"
	"mezzo/api/limits/intake"
	"mezzo/api/limits/ledger"
	"mezzo/api/mesos/ids"
	"mezzo/internal/deadline"
	"mezzo/internal/httpserve"
	"mezzo/internal/lanes"
	"mezzo/internal/recent"
)

// The limits that callers share. docs/design/limits.md lists them.
var (
	requestLimit = ledger.Limit{What: "requests and streams in progress on this agent", Each: 4096, Total: 16_384, Fix: "close some"}
	// A task can make each log keep 160 files open.
	logLimit        = ledger.Limit{What: "open logs on this agent", Each: 512, Total: 2048, Fix: "close some"}
	callMemoryLimit = ledger.Limit{
		What: "memory for large calls on this agent", Unit: ledger.Bytes, Each: callMemoryBytes / 2, Total: callMemoryBytes,
		Fix: "wait for their answers",
	}
	unsentLimit = ledger.Limit{
		What: "unread answers and output on this agent", Unit: ledger.Bytes, Each: 32 << 20, Total: 256 << 20, Soft: true,
		Fix: "close the slow clients",
	}
)

// maxReads is how many answers about the agent's state one account may compute at a time.
const maxReads = 4

// maxArchives is how many archives of sandboxes one account may download at a time. A task can make each take about 100 MB of memory.
const maxArchives = 2

// unknownContainers is the account of tokens whose container has ended, or is not known yet. No principal has that name.
const unknownContainers = "(unknown containers)"

// masters is the account of the masters' own requests, so that a flood of strangers delays none of them.
const masters = "(masters)"

// accounts holds what the callers of one Server use. It is safe for concurrent use.
type accounts struct {
	requests, logs, callMemory, unsent *ledger.Shared
	scrapes                            *ledger.Shared // by account and replica
	reads, archives                    *lanes.Lanes   // by account

	mu         sync.Mutex
	principals *recent.Map[ids.ContainerID, string] // caches the principals of containers, which never change
}

// newAccounts returns empty accounts. If isOpen is set, callers need no login, and so may all have the same account.
func newAccounts(isOpen bool) *accounts {
	share := func(l ledger.Limit) *ledger.Shared {
		l.OpenToAnonymous = isOpen
		return ledger.NewShared(l)
	}
	return &accounts{
		requests: share(requestLimit), logs: share(logLimit), scrapes: share(scrapeLimit), callMemory: share(callMemoryLimit),
		unsent: share(unsentLimit), reads: lanes.New(maxReads), archives: lanes.New(maxArchives),
		principals: recent.NewMap[ids.ContainerID, string](4096),
	}
}

type accountKey struct{}

// WithAccount returns a context whose work is charged to an account.
func WithAccount(ctx context.Context, account string) context.Context {
	return context.WithValue(ctx, accountKey{}, account)
}

// AccountOf returns the account of a request's context. ok is false for the agent's own work.
func AccountOf(ctx context.Context) (account string, ok bool) {
	account, ok = ctx.Value(accountKey{}).(string)
	return account, ok
}

func accountIn(ctx context.Context) string {
	account, _ := AccountOf(ctx)
	return account
}

// charged returns a handler that counts each request until next returns, with its body and the unread part of its
// answer. It refuses the request if its account has too many.
func (s *Server) charged(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		account := s.findAccount(r)
		weight := deadline.Weight(r)
		if err := s.accounts.requests.Take(account, weight); err != nil {
			s.fail(w, r, err)
			return
		}
		defer s.accounts.requests.Add(account, -weight)
		r, done := intake.CountBody(r, s.accounts.requests, account, intake.StreamBytes)
		defer done()
		answer := &intake.Answer{ResponseWriter: w, Pool: s.accounts.unsent, Account: account, Fail: httpserve.Fail}
		defer answer.End()
		next(answer, r.WithContext(WithAccount(r.Context(), account)))
	}
}

// inTurn runs f, which computes an answer whose size grows with the agent's state. An account computes few of them at a time.
// The turn ends once f begins to write, because the answer is charged from then on.
func (a *accounts) inTurn(w http.ResponseWriter, r *http.Request, f func() error) error {
	leave, err := a.reads.Enter(r.Context(), accountIn(r.Context()))
	if err != nil {
		return err
	}
	defer leave()
	if answer, ok := w.(*intake.Answer); ok {
		answer.Computed = leave
	}
	return f()
}

// findAccount returns the account of r's caller. A container uses the account of its framework's principal.
func (s *Server) findAccount(r *http.Request) string {
	if fromMaster(r) && r.Header.Get("Authorization") == "" { // otherwise the master calls for a user
		return masters
	}
	c := guard.Caller(r.Context())
	if c.Container != nil {
		return s.accounts.principalOf(r.Context(), c.Container.ID, s.ViewOf)
	}
	if c == (access.Caller{}) && r.Context().Value(peerKey{}) != nil {
		// An executor without a token is identified only after its call was read. Each tenant has a range of 65,536 users.
		return fmt.Sprintf("(local users from %d)", r.Context().Value(peerKey{}).(int)&^0xffff)
	}
	return guard.Account(r.Context())
}

// peerKey is the key of a context's value with the user ID of a local executor that has sent no token.
type peerKey struct{}

// principalOf returns the account of a container. viewOf is Config.ViewOf.
func (a *accounts) principalOf(
	ctx context.Context, id ids.ContainerID, viewOf func(context.Context, ids.ContainerID) (*core.View, error),
) string {
	a.mu.Lock()
	principal, ok := a.principals.Get(id)
	a.mu.Unlock()
	if ok {
		return principal
	}
	view, err := viewOf(WithAccount(ctx, unknownContainers), id)
	if err != nil || len(view.Frameworks) == 0 {
		return unknownContainers
	}
	principal = view.Frameworks[0].Info.GetPrincipal()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.principals.Put(id, principal)
	return principal
}

// memoryOf returns the account that pays for the memory of a request's call.
func (a *accounts) memoryOf(r *http.Request) intake.Account {
	return memoryAccount{a.callMemory, accountIn(r.Context())}
}

// memoryAccount implements intake.Account.
type memoryAccount struct {
	pool *ledger.Shared
	name string
}

func (a memoryAccount) Take(charged, n int64) error { return a.pool.TakeFor(a.name, charged, n) }
func (a memoryAccount) Return(n int64)              { a.pool.Add(a.name, -n) }
