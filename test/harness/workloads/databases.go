package workloads

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// SQL runs one statement on a new connection to the PostgreSQL at a host, and returns the first column of its result.
func SQL(ctx context.Context, host, password, sql string) (values []string, err error) {
	conn, err := pgconn.Connect(ctx, fmt.Sprintf("postgres://postgres:%s@%s:5432/postgres?sslmode=disable", password, host))
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	result := conn.ExecParams(ctx, sql, nil, nil, nil, nil).Read()
	for _, row := range result.Rows {
		values = append(values, string(row[0]))
	}
	return values, result.Err
}

// EtcdFile returns the Compose file of docs/guides/replicas.md: the project "store", whose service "etcd" has three members.
func EtcdFile(t *testing.T) string {
	page, err := os.ReadFile(docs + "guides/replicas.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(page)[1])
}

// PutKey writes a key to the etcd behind a host's published port.
func PutKey(ctx context.Context, host, key string) error {
	return callEtcd(ctx, host, "put", map[string][]byte{"key": []byte(key)}, &struct{}{})
}

// Keys returns all keys of that etcd.
func Keys(ctx context.Context, host string) (keys []string, err error) {
	var all struct{ Kvs []struct{ Key []byte } }
	err = callEtcd(ctx, host, "range", map[string][]byte{"key": {0}, "range_end": {0}}, &all)
	for _, kv := range all.Kvs {
		keys = append(keys, string(kv.Key))
	}
	return keys, err
}

// callEtcd sends a request to etcd's JSON gateway.
func callEtcd(ctx context.Context, host, method string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	answer, err := Ask(ctx, http.MethodPost, "http://"+host+":2379/v3/kv/"+method, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, response)
}

// Ask sends an HTTP request on a new connection, and returns the body of the answer. Any status but 200 is an error.
func Ask(ctx context.Context, method, url string, body []byte) ([]byte, error) {
	return AskWith(ctx, &http.Transport{DisableKeepAlives: true}, method, url, body)
}

// AskWith is like Ask, with the caller's transport.
func AskWith(ctx context.Context, transport http.RoundTripper, method, url string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(answer))
	}
	return answer, err
}
