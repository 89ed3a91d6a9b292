package volumes

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// postgresFile is a project with PostgreSQL. Its arguments are as for ledgerFile.
const postgresFile = `
services:
  db:
    image: %s
    environment: {POSTGRES_PASSWORD: secret}
    stop_grace_period: 1m
    shm_size: 256m
    ports: ["5432:5432"]
    volumes: ["data:/var/lib/postgresql/data"]
volumes:
  data: %s
`

var postgres = server{
	process: "^postgres$",
	insert: func(ctx context.Context, ip, row string) error {
		_, err := query(ctx, ip, "insert into rows values ("+row+")")
		return err
	},
	rows: func(ctx context.Context, ip string) ([]string, error) { return query(ctx, ip, "select n from rows") },
}

// startPostgres is like startLedger. The image must come from apps.Image, before netns.Run.
func (s *site) startPostgres(image, volume string) *client {
	s.t.Helper()
	s.up("shop", fmt.Sprintf(postgresFile, image, volume))
	s.Until("the table exists", func() bool {
		_, err := query(s.t.Context(), s.Agents[0].IP, "create table if not exists rows (n int)")
		return err == nil
	})
	return s.startClient(postgres)
}

// query runs one statement on a new connection, and returns the first column of its result.
func query(ctx context.Context, ip, sql string) (values []string, err error) {
	conn, err := pgconn.Connect(ctx, "postgres://postgres:secret@"+ip+":5432/postgres?sslmode=disable&connect_timeout=10")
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
