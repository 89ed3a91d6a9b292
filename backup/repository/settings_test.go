package repository

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/access/authority"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
	"mezzo/replog/state"
	"mezzo/test/harness/s3"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

func change(s *settings, c api.Change) error {
	if err := checkChange(&c); err != nil {
		return err
	}
	_, err := s.apply(c, noon)
	return err
}

func bucket(url, endpoint string) *api.Setting {
	return &api.Setting{URL: url, Endpoint: endpoint, AccessKey: s3.AccessKey, SecretKey: s3.SecretKey}
}

func TestEarlierBucketsStayReadable(t *testing.T) {
	var s settings
	moved := bucket("s3://one/a", "https://new")
	moved.Moved = true
	for i, c := range []struct {
		api.Change
		want error
	}{
		{api.Change{Set: bucket("s3://one/a/", "https://old/")}, nil},
		{api.Change{Set: bucket("s3://one/a", "https://new")}, errs.Conflict},
		{api.Change{Set: moved}, nil},
		{api.Change{Forget: "s3://one/a"}, errs.Conflict},
		{api.Change{Set: bucket("s3://two", "https://old")}, nil},
		{api.Change{Unset: true}, nil},
		{api.Change{Forget: "s3://two/"}, nil},
		{api.Change{Forget: "s3://two"}, errs.NotFound},
		{api.Change{Set: bucket("s3://one/../b", "https://old")}, errs.Invalid},
		{api.Change{Set: bucket("one", "https://old")}, errs.Invalid},
		{api.Change{Unset: true, Forget: "s3://one/a"}, errs.Invalid},
		{api.Change{Import: "hunter2"}, errs.Invalid},
		{api.Change{Backups: &api.Schedule{EverySeconds: 1 << 62}}, errs.Invalid},
	} {
		if err := change(&s, c.Change); !errors.Is(err, c.want) {
			t.Errorf("change %d: got %v, want %v", i, err, c.want)
		}
	}
	name := api.Name{Kind: api.Volumes, Team: "eng/ml", Volume: "db"}
	a, err := new(Server).reach(&s, name, "s3://one/a", volumes.Endpoint{}, volumes.Endpoint{})
	if err != nil || s.Current != "" || a.S3.Endpoint != "https://new" || a.S3.Bucket != "one" || a.S3.Prefix != "a/volumes/eng~ml/db/" {
		t.Errorf("got %+v, %v", a.S3, err)
	}
	if _, err := new(Server).reach(&s, name, "s3://two", volumes.Endpoint{}, volumes.Endpoint{}); !errors.Is(err, errs.NotFound) {
		t.Errorf("a forgotten bucket: %v", err)
	}
}

func TestKeys(t *testing.T) {
	var s settings
	expect := func(when, want string) {
		t.Helper()
		w := s.status(noon, situation{}).Warnings
		if want == "" && len(w) > 0 || want != "" && (len(w) != 1 || !strings.Contains(w[0].Fix, want)) {
			t.Errorf("%s: the warnings are %v, want %q", when, w, want)
		}
	}
	expect("before any use", "`mezzo admin repository key`")
	s.ensureKey(true /* forMove */)
	first := s.reveal(api.KeyRequest{Team: "shop"})
	expect("a team's key is not enough", "`mezzo admin repository key`")
	kept := strings.Repeat("5a", api.KeyBytes)
	if err := errors.Join(change(&s, api.Change{Import: kept}), change(&s, api.Change{Import: kept})); err != nil {
		t.Fatal(err)
	}
	// printf %s shop | openssl dgst -sha256 -hmac 5a5a…
	want := []string{"4178aa6e8fddc194c66d9846765a0fb955ea21faecd239b244d8f4e9e99baad6", first[0]}
	if got := s.reveal(api.KeyRequest{Team: "shop", All: true}); !slices.Equal(got, want) {
		t.Errorf("the team's keys are %v, want %v", got, want)
	}
	both := s.reveal(api.KeyRequest{All: true})
	expect("the earlier key is fetched, but not kept", "--all")
	if err := change(&s, api.Change{Kept: api.Fingerprint(first[0])}); !errors.Is(err, errs.NotFound) {
		t.Errorf("confirming a team's key: %v", err)
	}
	if err := change(&s, api.Change{Kept: api.Fingerprint(both[1])}); err != nil {
		t.Error(err)
	}
	expect("both are kept", "")
}

func TestSealing(t *testing.T) {
	open, closed := &Server{}, &Server{deps: Deps{SealKey: &authority.SealKey{1}}}
	stranger := &Server{deps: Deps{SealKey: &authority.SealKey{2}}}
	s := &settings{Buckets: []api.Setting{*bucket("s3://one", "https://old")}}
	plain, _ := open.encode(s)
	sealed, _ := closed.encode(s)
	for _, value := range [][]byte{plain, sealed} {
		if got, _, err := closed.decode(state.Restore("v", 1, value)); err != nil || !slices.Equal(got.Buckets, s.Buckets) {
			t.Errorf("got %v, %v", got, err)
		}
	}
	for _, other := range []*Server{open, stranger} { // they must not take it for empty, and make a new key
		if _, _, err := other.decode(state.Restore("v", 1, sealed)); !errors.Is(err, errs.Corrupt) {
			t.Errorf("without the key: %v", err)
		}
	}
}

func TestTryBucket(t *testing.T) {
	server := s3.Fake(t)
	b := *bucket("s3://"+s3.Bucket+"/c1", server.Endpoint)
	b.Region = "here"
	if err := tryBucket(t.Context(), b); err != nil {
		t.Fatal(err)
	}
	for what, h := range map[string]http.HandlerFunc{
		"wrong credentials": s3.Refusal(http.StatusForbidden, "AccessDenied"),
		"a web server":      func(http.ResponseWriter, *http.Request) {},
	} {
		server.Fail(func(w http.ResponseWriter, r *http.Request) {
			if what == "a web server" && r.URL.Query().Has("list-type") {
				_, _ = w.Write([]byte("<ListBucketResult></ListBucketResult>"))
				return
			}
			w.Header().Set("Last-Modified", noon.Format(http.TimeFormat))
			h(w, r)
		})
		if err := tryBucket(t.Context(), b); !errors.Is(err, errs.Invalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestScheduleAndRetention(t *testing.T) {
	s := settings{Schedule: api.Schedule{EverySeconds: 3600, Keep: 2}, Scheduled: noon}
	s.ensureKey(false /* forMove */)
	add := func(name string, hour int, bytes int64) {
		s.Backups = append(s.Backups, backup{Name: name, Taken: at(hour), Bytes: bytes, Key: api.Fingerprint(s.Keys[0].Text)})
	}
	var missed time.Time
	expect := func(now time.Time, wait time.Duration, expired, warning string) {
		t.Helper()
		var names, warned string
		for _, b := range s.expired() {
			names += b.Name
		}
		for _, w := range s.backupWarnings(now, situation{away: !missed.IsZero()}) {
			warned += w.String()
		}
		got := max(0, s.untilBackup(now, &watch{missed: missed}))
		if got != wait || names != expired || !strings.Contains(warned, warning) || warning == "" && warned != "" {
			t.Errorf("got %v, %q, %q; want %v, %q, %q", got, names, warned, wait, expired, warning)
		}
	}
	expect(noon, 0, "", "")
	expect(at(3), 0, "", "overdue, and they have none")
	add("a", 0, 0) // the cluster was restored from it, or its leader died
	add("b", 1, 10)
	expect(at(1), time.Hour, "", "")
	expect(at(-9), 0, "", "") // the clock was wrong
	add("c", 2, 0)
	add("d", 3, 10)
	expect(at(3), time.Hour, "a", "")
	missed = at(3)
	expect(at(3), time.Minute, "a", "which does not answer")
	missed = at(4) // a new leader, to which no agent has connected yet, finds that a backup is due
	expect(at(4), time.Minute, "a", "which does not answer")
	missed = time.Time{}
	add("e", 4, 10)
	expect(at(7), 0, "abc", "overdue, and the last good one is 3h0m old")
	s.Current = "s3://new"
	expect(at(4), 0, "abc", "")
	s.Error, s.Failed = "the bucket is full", at(5)
	expect(at(5), 10*time.Second, "abc", "the bucket is full")
}

func TestAgentOfBackupIsMissed(t *testing.T) {
	s := Server{deps: Deps{Masters: &testCluster{agents: []Agent{{Store: volumes.Store{Agent: "id-a", Host: "a"}}}}}}
	for store, want := range map[volumes.Store]bool{{Agent: "id-a"}: false, {Agent: "id-b", Host: "b"}: true, {S3: "s3://x"}: false} {
		if got := s.survey(&settings{Backups: []backup{{Store: store, Bytes: 1}}}).away; got != want {
			t.Errorf("%v is away: %t, want %t", store, got, want)
		}
	}
}

func at(hour int) time.Time { return noon.Add(time.Duration(hour) * time.Hour) }

func TestBackupsAvoidTheMasters(t *testing.T) {
	agent := func(host string, leader, master bool) Agent {
		return Agent{Store: volumes.Store{Agent: "id-" + host, Host: host}, BesideLeader: leader, BesideMaster: master}
	}
	all := []Agent{agent("a", true, true), agent("b", false, true), agent("c", false, false), agent("d", false, false)}
	var got string
	for _, a := range preferred(all, []backup{{Store: volumes.Store{Agent: "an earlier ID", Host: "d"}}}) {
		got += a.Store.Host
	}
	if got != "dcb" {
		t.Errorf("the order is %s, want dcb", got)
	}
}
