package masterlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	api "mezzo/api/wire/replog"
	"mezzo/internal/liveness"
	"mezzo/internal/liveness/backoff"
	"mezzo/internal/liveness/rpc"
	"mezzo/internal/pause"
	"mezzo/replog"
	"mezzo/replog/paxos"
)

// logDir resolves --dir to the directory of the replicated log. dir may be the work_dir of a master,
// the work_dir of `mezzo local`, or the log directory itself.
func logDir(dir string) string {
	for _, subdir := range []string{"log", filepath.Join("master", "log")} {
		if _, err := os.Stat(filepath.Join(dir, subdir)); err == nil {
			return filepath.Join(dir, subdir)
		}
	}
	return dir
}

// offlineLog is a logSource that reads the files of a stopped master.
type offlineLog struct{ dir string }

// read visits the entries at the positions [from, to), with no upper bound if to == 0. The second
// argument of visit says whether the entry is known to be chosen.
func (l offlineLog) read(_ context.Context, from, to uint64, visit func(paxos.Entry, bool) error) error {
	state, entries, err := replog.ReadDir(l.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		// Entries below state.Begin have been truncated, and those below state.Chosen are final.
		if e.Position >= max(from, state.Begin) && (to == 0 || e.Position < to) {
			if err := visit(e, e.Position < state.Chosen); err != nil {
				return err
			}
		}
	}
	return nil
}

func (l offlineLog) Status(context.Context) ([]ReplicaStatus, error) {
	r, err := replog.Verify(l.dir)
	if err != nil {
		return nil, err
	}
	state, err := replog.StateOf(r)
	if err != nil {
		return nil, err
	}
	// The disk may hold entries beyond the saved state.Chosen. Include them, because `mezzo admin replog
	// recover` would keep them all.
	end := state.Chosen
	if r.Positions > 0 { // there are entries, and r.Last is the highest position
		end = max(end, r.Last+1)
	}
	s := ReplicaStatus{
		Addr: l.dir, Role: "not running", Member: r.Member.String(), Begin: state.Begin, End: end,
		Promised: uint64(state.Promised), Quorum: state.Members.Quorum(),
	}
	if state.Doubt {
		s.Problem = replog.DoubtProblem
	}
	if state.Ensemble != (paxos.ID{}) {
		s.Ensemble = state.Ensemble.String()
	}
	for _, m := range state.Members.Members {
		s.Voters = append(s.Voters, m.Addr)
		if m.ID == paxos.ID(r.Member) {
			s.Addr = m.Addr
		}
	}
	for _, seg := range r.Segments {
		s.Bytes += seg.Size
	}
	return []ReplicaStatus{s}, nil
}

// Online is a logSource that queries running masters over gRPC.
type Online struct {
	Addrs []string
	// Credentials hold a master's certificate; nil if there is none, which is enough for open masters.
	Credentials []grpc.DialOption
}

// dial returns a client for the replica at addr, and a function that closes its connection.
func (l Online) dial(addr string) (api.ReplicaClient, func() error, error) {
	conn, err := rpc.NewClient(addr, append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(api.MaxMessageBytes)),
	}, l.Credentials...)...)
	if err != nil {
		return nil, nil, fmt.Errorf("reach replica %s: %w", addr, err)
	}
	return api.NewReplicaClient(conn), conn.Close, nil
}

// replicaError converts a gRPC error from the replica at addr into a readable error that wraps one
// of the classes in package errs.
//
//mezzo:readstext of gRPC
func replicaError(addr string, err error) error {
	s := status.Convert(err)
	code := s.Code()
	if strings.Contains(s.Message(), "frame too large") { // a closed master refuses plaintext, in HTTP/1
		code = codes.PermissionDenied
	}
	var class error
	switch code {
	case codes.Unimplemented:
		return fmt.Errorf("%s is not a mezzo master: %w", addr, errs.Unsupported)
	case codes.PermissionDenied:
		return failure.Unauthenticated.Errorf("replica %s requires a certificate: run this as root on a master's machine. "+
			"If that master's --work_dir is not /var/lib/mezzo/master, "+
			"set MEZZO_IDENTITY to the directory \"identity\" in it: %w", addr, errs.Invalid)
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		class = errs.Unavailable
	default:
		class = errs.Invalid
	}
	return fmt.Errorf("replica %s: %s: %w", addr, s.Message(), class)
}

// Status queries the replicas in l.Addrs, and any further members that they report.
func (l Online) Status(ctx context.Context) (all []ReplicaStatus, err error) {
	addrs := slices.Clone(l.Addrs)
	for len(all) < len(addrs) {
		// Ask in parallel, so that the timeouts of silent replicas don't add up.
		unasked := addrs[len(all):]
		statuses := make([]ReplicaStatus, len(unasked))
		members := make([][]string, len(unasked))
		var wg sync.WaitGroup
		for i, addr := range unasked {
			wg.Go(func() { statuses[i], members[i] = l.StatusOf(ctx, addr) })
		}
		wg.Wait()
		all = append(all, statuses...)
		for _, addr := range slices.Concat(members...) { // the caller may have listed only some of them
			if !slices.Contains(addrs, addr) {
				addrs = append(addrs, addr)
			}
		}
	}
	// The caller may know a replica under another address than the other replicas do.
	for i := len(all) - 1; i >= 0; i-- {
		if all[i].Member != "" && slices.ContainsFunc(all[i+1:], func(s ReplicaStatus) bool { return s.Member == all[i].Member }) {
			all = slices.Delete(all, i, i+1)
		}
	}
	// List the replicas that know the most voters first; printStatus shows the first one's
	// membership.
	slices.SortStableFunc(all, func(a, b ReplicaStatus) int { return len(b.Voters) - len(a.Voters) })
	return all, nil
}

// StatusOf returns the status of one replica and the addresses of the members that it knows.
// Failures are reported in s.Problem.
func (l Online) StatusOf(ctx context.Context, addr string) (s ReplicaStatus, members []string) {
	s = ReplicaStatus{Addr: addr, Role: "unreachable"}
	client, closeConn, err := l.dial(addr)
	if err != nil {
		s.Problem = err.Error()
		return s, nil
	}
	defer closeConn()
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	r, err := client.Status(ctx, &api.StatusRequest{})
	if err != nil {
		s.Problem = errs.Text(replicaError(addr, err))
		return s, nil
	}
	s.Addr = cmp.Or(r.GetAddr(), addr)
	s.Ensemble = r.GetEnsemble()
	s.Member = r.GetMember()
	s.Release = r.GetRelease()
	s.Problem = r.GetProblem()
	s.Begin = r.GetBegin()
	s.End = r.GetReadable()
	s.Promised = r.GetPromised()
	s.Bytes, s.Quorum = int64(r.GetDiskBytes()), int(r.GetQuorum())
	s.Role = "learns" // unless it turns out below to be a voter, the leader or empty
	for _, m := range r.GetMembers() {
		if m.GetVotes() {
			s.Voters = append(s.Voters, m.GetAddr())
			members = append(members, m.GetAddr())
			if m.GetId() == r.GetMember() {
				s.Role = "follows"
			}
		} else {
			s.Learners = append(s.Learners, m.GetAddr())
			members = append(members, m.GetAddr())
		}
	}
	switch {
	case r.GetBallot() != 0: // only the leader reports a ballot
		s.Role = "leads"
	case r.GetEnsemble() == "":
		s.Role = "empty"
	}
	return s, members
}

// read streams the entries from the first replica that is available. If that replica fails, the next
// one continues after the last entry that was visited.
func (l Online) read(ctx context.Context, from, to uint64, visit func(paxos.Entry, bool) error) error {
	var problems []error
	for _, addr := range l.responsiveFirst(ctx) {
		err := l.readReplica(ctx, addr, from, to, func(e paxos.Entry, chosen bool) error {
			from = e.Position + 1
			return visit(e, chosen)
		})
		if !errors.Is(err, errs.Unavailable) {
			return err
		}
		problems = append(problems, err)
	}
	return errors.Join(problems...)
}

// responsiveFirst returns l.Addrs, beginning with the first replica that answers.
func (l Online) responsiveFirst(ctx context.Context) []string {
	i, _ := liveness.First(ctx, l.Addrs, func(ctx context.Context, addr string) (int, error) { // 0 if none answers
		if s, _ := l.StatusOf(ctx, addr); s.Role == "unreachable" {
			return 0, errs.Unavailable
		}
		return slices.Index(l.Addrs, addr), nil
	})
	return slices.Concat(l.Addrs[i:], l.Addrs[:i])
}

func (l Online) readReplica(ctx context.Context, addr string, from, to uint64, visit func(paxos.Entry, bool) error) error {
	client, closeConn, err := l.dial(addr)
	if err != nil {
		return err
	}
	defer closeConn()
	// The time that visit takes does not count: its output may go to a pager.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent := time.AfterFunc(liveness.CallTimeout, cancel)
	defer silent.Stop()
	stream, err := client.Read(ctx, &api.ReadRequest{From: from, To: to})
	if err != nil {
		return replicaError(addr, err)
	}
	for {
		silent.Reset(liveness.CallTimeout)
		e, err := stream.Recv()
		silent.Stop()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return replicaError(addr, err)
		}
		err = visit(paxos.Entry{
			Position: e.GetPosition(), Ballot: paxos.Ballot(e.GetBallot()), Kind: paxos.Kind(e.GetKind()), Data: e.GetData(),
		}, true) // a running replica streams only chosen entries
		if err != nil {
			return err
		}
	}
}

// electionWait is how long a change of the members waits for a leader.
const electionWait = 5 * time.Second

// findLeader returns the address of the leading replica, or "" if none is elected in time.
func (l Online) findLeader(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	leads := func(ctx context.Context, addr string) (string, error) {
		if s, _ := l.StatusOf(ctx, addr); s.Role != "leads" {
			return "", errs.Unavailable
		}
		return addr, nil
	}
	retry := liveness.NewRetry(backoff.Cluster)
	for {
		var anyUp atomic.Bool
		leader, err := liveness.First(ctx, l.Addrs, func(ctx context.Context, addr string) (string, error) {
			s, members := l.StatusOf(ctx, addr)
			if s.Role == "leads" {
				return addr, nil
			}
			if len(members) > 0 {
				anyUp.Store(true)
			}
			return liveness.First(ctx, members, leads) // the caller may not have listed the leader
		})
		if err == nil || !anyUp.Load() || pause.For(ctx, retry.Next()) != nil {
			return leader
		}
	}
}

// ChangeMembership asks the leader to add or remove a member.
func (l Online) ChangeMembership(ctx context.Context, addr string, add bool) error {
	leader := l.findLeader(ctx)
	if leader == "" {
		return failure.NoLeader.Errorf("none of %s leads: start more masters, "+
			"or see `mezzo admin replog recover --help` if too many are permanently lost: %w", strings.Join(l.Addrs, ", "), errs.Unavailable)
	}
	if !add {
		if err := l.checkQuorumWithout(ctx, leader, addr); err != nil {
			return err
		}
	}
	client, closeConn, err := l.dial(leader)
	if err != nil {
		return err
	}
	defer closeConn()
	r := &api.ChangeRequest{Change: &api.ChangeRequest_Remove{Remove: addr}}
	if add {
		r.Change = &api.ChangeRequest_Add{Add: addr}
	}
	if _, err := client.Change(ctx, r); err != nil {
		return replicaError(leader, err)
	}
	return nil
}

// checkQuorumWithout returns an error if too few of the voters run for the log to work without the one at addr.
func (l Online) checkQuorumWithout(ctx context.Context, leader, addr string) error {
	l.Addrs = []string{leader}
	all, err := l.Status(ctx)
	i := slices.IndexFunc(all, func(s ReplicaStatus) bool { return s.Role == "leads" })
	if err != nil || i < 0 || !slices.Contains(all[i].Voters, addr) {
		return err // the leader refuses what is wrong besides
	}
	others := slices.DeleteFunc(slices.Clone(all[i].Voters), func(voter string) bool { return voter == addr })
	down := slices.DeleteFunc(slices.Clone(others), func(voter string) bool {
		return slices.ContainsFunc(all, func(s ReplicaStatus) bool { return s.Addr == voter && (s.Role == "leads" || s.Role == "follows") })
	})
	if len(down) > 0 && len(others)-len(down) <= len(others)/2 {
		return fmt.Errorf("without %s there would be no quorum, because no voter answers at %s: start or remove that first: %w",
			addr, strings.Join(down, ", "), errs.Conflict)
	}
	return nil
}

// entryView is how `mezzo admin replog read` shows an entry.
type entryView struct {
	Position uint64   `json:"position"`
	Ballot   uint64   `json:"ballot"`
	Kind     string   `json:"kind"`
	Bytes    int      `json:"bytes"`
	Chosen   bool     `json:"chosen"`
	Changes  []string `json:"changes,omitempty"`
}

func viewEntry(e paxos.Entry, chosen bool) entryView {
	v := entryView{Position: e.Position, Ballot: uint64(e.Ballot), Bytes: len(e.Data), Chosen: chosen}
	switch e.Kind {
	case paxos.Nop:
		v.Kind = "no-op"
	case paxos.Truncate:
		to, _ := paxos.ParseTruncate(e.Data)
		v.Kind, v.Changes = "truncate", []string{fmt.Sprint("below ", to)}
	case paxos.Members:
		v.Kind = "members"
		if m, err := paxos.ParseMembership(e.Data); err == nil {
			for _, n := range m.Members {
				v.Changes = append(v.Changes, n.Addr)
			}
		}
	default:
		v.Kind = "data"
		changes := &api.Changes{}
		if proto.Unmarshal(e.Data, changes) == nil {
			for _, c := range changes.GetChanges() {
				if p := c.GetPut(); p != nil {
					v.Changes = append(v.Changes, fmt.Sprintf("put %s (%d bytes)", p.GetName(), len(p.GetValue())))
				} else {
					v.Changes = append(v.Changes, "delete "+c.GetDelete())
				}
			}
		}
	}
	return v
}

func (v entryView) String() string {
	note := ""
	if !v.Chosen {
		note = "  (accepted, not known to be chosen)"
	}
	return fmt.Sprintf("%d  %-8s  %s%s", v.Position, v.Kind, strings.Join(v.Changes, ", "), note)
}
